// RequestServer: the part of the inputs "http" and "otlp" that does not depend on the format of a body. Event plane's
// loop.
//
//   address and token -> body -> wait for room in the gate -> decompression -> lines -> rights, obstacles -> commit
//
// A bad record costs only itself, because most senders drop a request that gets a 4xx. It becomes a dead letter.
//
// The senders take turns. The other lines of a request are stored as a whole or not at all. It waits for a slow disk
// and for a reload, but a full disk or spool is answered with 503 at once, because the sender can keep its lines better
// than the node's memory.
//
// A request with several categories is the exception: one category must not cost the others. Its lines become dead
// letters if they are refused for good, or if their obstacle has lasted for kOthersWaitMax.
//
// Bounds: connections_max with one request each; request_max; memory_max for all bodies, and again for their lines.
#pragma once

#include <deque>
#include <expected>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "service/events/line_server.h"
#include "service/http/server.h"
#include "service/http_input/request_keys.h"

namespace ph::relay {

struct Refusal {
  int status = 400;
  std::string_view code;
  std::string message;
};
/// Returns the refusal for an error of core/intake.
Refusal refusal_of(const Error& error);

/// The meaning of the bodies of one protocol.
class BodyReader {
 public:
  struct Content {
    std::vector<Lines> lines;
    uint64_t rejected = 0;              // events that the response reports as not stored
    std::string fault{};                // of the first of them
    std::vector<Lines> dead_letters{};  // the bad records among them
    uint64_t lost = 0;                  // those of them that become no dead letter
    bool divisible = false;             // the response can report that some categories are not stored
    uint64_t fingerprint = 0;           // only with Request::keyed. Stored keys have it, so it must never change
    using ApplyFilter = void (*)(const filter::Filter&, Lines&);
    ApplyFilter filter_lines = intake::apply_filter;  // null: the reader has applied the filter
    ApplyFilter filter_letters = intake::apply_filter;
  };
  struct Request {
    const http::Exchange& exchange;
    Slice body;
    bool keyed = false;
    /// Admits a category as LineGate::admit() does, and returns its filter or null. The lines keep the provisional
    /// category. The server applies the filter to them; a reader needs it for the bytes that its lines do not keep.
    std::function<const filter::Filter*(const std::string& category, const MaskedCategory& masked)> filter_of;
  };

  virtual ~BodyReader() = default;
  virtual std::string path() const = 0;
  virtual std::expected<Content, Refusal> read(const Request& request) const = 0;
  virtual http::Response accepted(const http::Request& request, uint64_t events, const Content& content,
                                  bool repeated) const = 0;
  virtual http::Response refused(const http::Request& request, const Refusal& refusal) const = 0;
};

class RequestServer final : public LineServer {
 public:
  static constexpr int kRetryAfterSeconds = 5;
  static constexpr Duration kOthersWaitMax = 15s;  // a spool that drains is full only for moments
  static constexpr size_t kKeyMax = 255;
  static constexpr uint64_t kEventsMax = 8UL << 20;  // of a request; its envelopes keep the loop busy

  /// Errors: net.*, of the store.
  static Result<std::unique_ptr<LineServer>> open(const LineServerContext& context, std::unique_ptr<BodyReader> reader);
  RequestServer(const LineServerContext& context, std::unique_ptr<BodyReader> reader);
  ~RequestServer() override { *alive_ = false; }

  void resume() override;
  void close() override;
  void count() override;

 private:
  using Reasons = std::map<std::string, std::string>;  // for dead letters, by the own category of their lines
  /// A request whose body is read.
  struct Posted {
    http::ExchangePtr exchange;
    BodyReader::Content content;
    uint64_t events = 0;
    std::string key;                              // the digest of its Idempotency-Key; empty: it has none
    std::map<std::string, Admission> admissions;  // by the own category of the lines, which may have secrets
    Reasons refused;                              // its dead letters are on disk, or in `letters`
    std::vector<LineWriter::Refused> letters;     // to be written before the lines
    uint64_t left_out = 0;                        // lines of refused categories; part of Content::rejected
  };
  /// A request whose dead letters are durable, and whose lines are next.
  struct Lettered {
    http::ExchangePtr exchange;
    Reasons refused;
  };
  /// The times of the first and the last request that have met the obstacle of a category.
  struct Blocked {
    Instant since;
    Instant last;
  };

  http::ServerOptions server_options();
  const settings::InputToken* token_of(const http::Request& request) const;
  std::optional<http::Response> screen(const http::Request& request, const port::Peer& peer);
  void arrive(const http::ExchangePtr& exchange);
  bool forbids(const http::Request& request, const std::string& category) const;
  http::ExchangePtr take_turn();
  void handle(const http::ExchangePtr& exchange);
  std::expected<Posted, Refusal> read(const http::ExchangePtr& exchange);
  const Admission& admit(Posted& posted, const std::string& category, const MaskedCategory& masked);
  bool blocked_for_long(const std::string& category);
  bool denies(const Posted& posted, const Lines& lines) const;
  void leave_out_denied(Posted& posted) const;
  std::optional<Refusal> check_obstacles(Posted& posted);
  std::optional<Refusal> place(Posted& posted, const Lettered& lettered);
  void add_bad_letters(Posted& posted) const;
  void store_dead_letters(const Posted& posted);
  void store(Posted posted);
  void repeat(const Posted& posted);
  void refuse(http::Exchange& exchange, const Refusal& refusal);
  http::Response refuse(const http::Request& request, const port::Peer& peer, const Refusal& refusal);

  const settings::LineInput& settings_;
  const InputMaterial& material_;
  LineGate& gate_;
  port::Loop& loop_;
  commit::Committer& committer_;
  const port::Crypto& crypto_;
  const AllowedSenders allowed_;
  const std::unique_ptr<BodyReader> reader_;
  RequestKeys keys_;
  http::Router router_;
  http::Server server_;
  uint64_t refused_by_server_ = 0;                                // for their size; the gate has counted them
  std::map<std::string, std::deque<http::ExchangePtr>> waiting_;  // for room in the gate, by sender
  std::string last_sender_;
  bool writes_letters_ = false;  // other requests wait, which limits the memory for dead letters
  Lettered lettered_;
  std::map<std::string, Blocked> blocked_;  // by category; all begin anew at limits::kCategoriesMax
  // By the key of each request that is being written: further requests with that key.
  std::map<std::string, std::vector<http::ExchangePtr>> writing_;
  const std::shared_ptr<size_t> kept_bytes_ = std::make_shared<size_t>(0);  // of all requests that have arrived
  bool closed_ = false;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

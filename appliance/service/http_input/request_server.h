// RequestServer: the part of the inputs "http" and "otlp" that does not depend on the format of a body. Event plane's
// loop.
//
//   address and token -> body -> wait for a lane and the gate -> lines -> filter -> rights, obstacles -> commit
//
// A bad record costs only itself, because most senders drop a request that gets a 4xx. It becomes a dead letter.
//
// The senders take turns. The other lines of a request are stored as a whole or not at all. It waits for a slow disk
// and for a reload for 30 s, but a full disk or spool is answered with 503 at once, because the sender can keep its
// lines better than the node's memory.
//
// A request with several categories is the exception: one category must not cost the others. Its lines become dead
// letters if they are refused for good, or if their obstacle has lasted for kOthersWaitMax.
//
// Bounds: connections_max with one request each; request_max; memory_max for all bodies, and again for their lines;
// one expanded request in each lane (work_lanes.h).
#pragma once

#include <array>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "service/events/line_server.h"
#include "service/http/server.h"
#include "service/http_input/input_tokens.h"
#include "service/http_input/request_keys.h"
#include "service/http_input/request_work.h"

namespace ph::relay {

class RequestServer final : public LineServer {
 public:
  static constexpr int kRetryAfterSeconds = 5;
  static constexpr Duration kOthersWaitMax = 15s;  // a spool that drains is full only for moments
  static constexpr size_t kKeyMax = 255;

  /// Errors: net.*, of the store.
  static Result<std::unique_ptr<LineServer>> open(const LineServerContext& context, std::unique_ptr<BodyReader> reader);
  RequestServer(const LineServerContext& context, std::unique_ptr<BodyReader> reader);
  ~RequestServer() override { *alive_ = false; }

  void resume() override;
  void close() override;
  void count() override;

 private:
  using Reasons = std::map<std::string, std::string>;  // for dead letters, by the own category of their lines
  /// A request that waits for a lane.
  struct Queued {
    http::ExchangePtr exchange;
    Instant since{};
    bool lettered = false;  // its dead letters are durable
    Reasons refused{};      // the categories whose lines are among them
  };
  /// A request in a lane.
  struct Posted : Queued {
    enum class Step : uint8_t { read, admit, finish } step = Step::read;
    std::shared_ptr<RequestWork> work{};
    std::shared_ptr<CategoryFilters> filters{};  // of the routes that it is filtered for
    std::string key{};                           // the digest of its Idempotency-Key; empty: it has none
    uint64_t events = 0;
  };
  /// The outcome of place().
  struct Placed {
    std::vector<Lines> lines;
    Reasons refused;                           // its dead letters are on disk, or in `letters`
    std::vector<LineWriter::Refused> letters;  // to be written before the lines
    uint64_t left_out = 0;                     // lines of refused categories; part of Content::rejected
  };
  struct Lane {
    std::map<std::string, std::deque<Queued>> waiting;  // by sender
    std::string last_sender;
    std::optional<Posted> posted;
    bool busy = false;  // with the work of `posted`, or with its dead letters
  };
  /// The times of the first and the last request that have met the obstacle of a category.
  struct Blocked {
    Instant since;
    Instant last;
  };

  http::ServerOptions server_options();
  std::optional<http::Response> screen(const http::Request& request, const port::Peer& peer);
  http::Response refuse_sender(const http::Request& request, const port::Peer& peer, const Refusal& refusal);
  void arrive(const http::ExchangePtr& exchange);
  bool forbids(const http::Exchange& exchange, const std::string& category) const;
  void enqueue(size_t lane, Queued request, bool first);
  void refuse_queued(Duration waited, const std::string& reason);
  std::optional<Queued> take_turn(Lane& lane);
  void begin(size_t lane, Queued request);
  void advance(size_t lane, Posted& posted);
  void run(size_t lane, port::Task work);
  void finish(size_t lane, Posted& posted);
  void admit(Posted& posted, const std::string& category, const MaskedCategory& masked);
  bool blocked_for_long(const std::string& category);
  bool denies(const Posted& posted, const Lines& lines) const;
  void leave_out_denied(Posted& posted) const;
  std::optional<Refusal> check_obstacles(const Posted& posted, Reasons& refused);
  std::optional<Refusal> place(const Posted& posted, Placed& placed);
  void store_dead_letters(size_t lane, const Placed& placed);
  void store(const Posted& posted, const Placed& placed);
  void repeat(const Posted& posted);
  void refuse(http::Exchange& exchange, const Refusal& refusal);
  http::Response refuse(const http::Request& request, const port::Peer& peer, const Refusal& refusal);

  const settings::LineInput& settings_;
  const InputTokens tokens_;
  LineGate& gate_;
  port::Loop& loop_;
  commit::Committer& committer_;
  const port::Crypto& crypto_;
  const AllowedSenders allowed_;
  const std::shared_ptr<const BodyReader> reader_;
  const LaneThreads threads_;
  RequestKeys keys_;
  http::Router router_;
  http::Server server_;
  uint64_t refused_by_server_ = 0, crowded_out_ = 0;  // the part of the server's numbers that the gate has counted
  std::array<Lane, kLanes.size()> lanes_;
  const std::unique_ptr<port::Timer> expiry_ = loop_.make_timer();
  std::map<std::string, Blocked> blocked_;  // by category; all begin anew at limits::kCategoriesMax
  // By the key of each request that is being written: further requests with that key.
  std::map<std::string, std::vector<http::ExchangePtr>> writing_;
  const std::shared_ptr<size_t> kept_bytes_ = std::make_shared<size_t>(0);  // of all requests that have arrived
  bool resuming_ = false;
  bool closed_ = false;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

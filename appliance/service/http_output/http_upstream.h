// HttpUpstream: posts events to HTTP servers, in the formats of core/http_output/format.h. Owned by the event plane's
// loop.
//
// - Each source has its own batches (post_queue.h). The boundaries of a batch are on disk before its first
//   request. Requests have the field Idempotency-Key, whose value is the same when the same events are sent again, also
//   after a crash. Delivery is at least once; a server that compares the values stores each event once.
// - Responses decide about events (core/http_output/answer.h). A refused request is divided until the refused events
// are found
//   (core/delivery/sieve.h), first by category. They become dead letters. Later events of the category wait only
//   during the ordered phase of the sieve.
// - After post::kRefusalsMax dead letters without an accepted event, a refusal needs a proof that the server works: it
//   must have accepted events since it first refused the request. Otherwise a wrong configuration, such as a wrong
//   path, would move the backlog to the dead letters. Events without that proof are kept and sent again slowly.
// - Servers are tried in the order of the configuration. A failed one is tried again after 100 ms, doubling up to 10 s,
//   or when it asks for it (Retry-After). A server without requests gets a connection each kProbeInterval.
// - A busy or silent server gets the same request again, and later events wait for it. After kLongPatience without a
//   response, a later request is sometimes tried in its place.
// - If a request fails while others succeed, the reason may be one of its events, for example a line that the server
//   cannot process. The request is divided after kPatience. An event that fails alone for kPatience becomes a dead
//   letter. If the server lacks the table of a category, later events of the category follow without this delay, until
//   the server accepts one.
//
// Store: u/post/<name>/<u64 key number>: the boundaries of a batch (core/delivery/batch.h), until its events are
// settled. Memory: for each source, connections + 2 batches and their requests, up to 16 batches that fail, and
// kHeldBytesMax of batches with refused events.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/http_output/answer.h"
#include "core/delivery/sieve.h"
#include "port/event_source.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/events/output.h"
#include "service/events/server_probe.h"
#include "service/http/client.h"
#include "service/http_output/category_names.h"
#include "service/http_output/post_queue.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct HttpUpstreamOptions {
  struct Server {
    port::Endpoint endpoint;
    std::string target = "/";  // path and query, with the words of post::Values
    bool tls = false;
  };
  std::string name;
  std::vector<Server> servers;
  std::shared_ptr<port::TlsContext> tls;
  std::string server_name;  // expected name in the servers' certificates; empty: the host
  post::BodyOptions body;
  std::vector<http::Field> fields;  // of the header; values have the same words as targets
  /// Returns the value of the field Authorization, for each request anew. Null: no such field.
  std::function<Result<std::string>()> authorization;
  std::string node;
  std::vector<std::string> json_routes;  // routes whose MQTT messages become JSON documents
  size_t connections = 1;                // requests at a time. With more than one, events may change their order
  size_t batch_bytes = 1024UL * 1024;
  Duration batch_interval = 1s;
  Duration connect_timeout = 1s;
  Duration request_timeout = limits::kRequestTimeout;
  bool gzip = false;
  std::optional<port::Proxy> proxy{};
};

struct HttpUpstreamStats {
  uint64_t accepted = 0;
  uint64_t refused = 0;
  uint64_t failed = 0;
  uint64_t discarded = 0;

  using Self = HttpUpstreamStats;
  static constexpr MetricFamily kRequests{"http_upstream_requests_total", "Requests with events to HTTP servers.",
                                          "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(accepted, kRequests, "accepted"),
      PH_METRIC(refused, kRequests, "refused"),
      PH_METRIC(failed, kRequests, "failed"),
      PH_METRIC(discarded,
                {"http_upstream_discarded_events_total", "Events that an OTLP server rejected in a partial success."}),
  };
};
static_assert(all_declared<HttpUpstreamStats>());
class HttpUpstream final : public UpstreamOutput {
 public:
  static constexpr size_t kResponseMax = 16 * 1024 * 1024;
  static constexpr Duration kPatience = 1min;
  static constexpr Duration kLongPatience = 10min;
  static constexpr Duration kProbeInterval = 1min;
  static constexpr size_t kHeldBytesMax = 64UL * 1024 * 1024;
  static constexpr Duration kKeepConnection = 10s;

  HttpUpstream(HttpUpstreamOptions options, port::Loop& loop, port::Network& network, port::KeyedStore& store,
               commit::Committer& committer, const std::vector<port::EventSource*>& sources);
  ~HttpUpstream() override;
  void start() override;
  void finish() override;
  bool drained() const override { return in_flight_ == 0; }
  void stop() override;
  bool settling() const override { return ending_; }
  UpstreamStatus status() const override;
  std::vector<MetricValue> metrics() const override { return values_of(stats_); }
  void add_conditions(const UpstreamStatus& now, Conditions& to) const override;

 private:
  struct Delivery;
  struct Post;
  struct Sifting;
  /// Responses of 401 in a row.
  struct Unauthorized {
    Instant since{};
    Instant pause_until{};
  };
  struct Server {
    bool ready = false;
    Instant not_before{};
    unsigned failures_in_row = 0;
    uint64_t failures = 0;
    uint64_t attempts = 0;
    std::string last_error;
    std::optional<std::pair<Instant, std::string>> discarded;  // the last partial success, with its reason
    size_t credentials = 0;                                    // hash of the last Authorization
    std::optional<Unauthorized> unauthorized;
    Instant probe_at{};
    std::unique_ptr<ServerProbe> probe;
  };

  void restore();
  void soon();
  void pump();
  bool pull();
  bool take_batches();
  bool may_take(const PostQueue& queue) const;
  void begin(PostQueue& queue, post::Batch& batch);
  port::Task waited(Delivery& delivery);
  void count_again(Delivery& delivery);
  void dispatch();
  void hold_back();
  Post* next_post(Instant now);
  Sifting* next_sifting(Instant now);
  void probe(size_t server);
  void send(Post& post, size_t server);
  void answered(Post& post, const Result<http::Response>& response);
  void accepted(Post& post, const post::Answer& answer);
  void refused(Post& post, const post::Answer& answer);
  bool may_reject(uint64_t proofs_before, uint64_t events) const;
  void keep_refused(size_t server, const std::string& reason);
  void failed(Post& post, const post::Answer& answer);
  void divide(Post& post, std::pair<post::Request, post::Request> parts);
  void leave_sieve(Post& post);
  void reject(Delivery& delivery, const post::Piece& piece, const std::string& reason);
  void server_failed(size_t server, const std::string& reason, Duration wait = {});
  void end(Post& post);
  void rearm();

  HttpUpstreamOptions options_;
  port::Loop& loop_;
  port::Network& network_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  http::Client client_;
  const bool by_category_;  // each category needs requests of its own
  std::vector<std::unique_ptr<PostQueue>> queues_;
  std::vector<Server> servers_;
  std::list<Delivery> deliveries_;  // batches with requests
  std::list<Post> posts_;           // requests without a final response
  std::list<Sifting> siftings_;
  std::optional<CategoryNames> names_;  // if a query contains the category
  bool sieve_turn_ = false;
  size_t in_flight_ = 0;
  size_t next_queue_ = 0;
  uint64_t proofs_ = 0;           // requests of which the server has stored events
  uint64_t rejected_ = 0;         // dead letters since the last proof
  uint64_t refusals_ = 0;         // refused requests since the last proof
  Instant refusing_since_{};      // the first of them
  Instant unproven_at_{};         // the next request with refused events that lack a proof
  std::set<std::string> denied_;  // categories with dead letters because the server lacks their table
  uint64_t last_number_ = 0;
  port::WriteBatch obsolete_;  // removes store entries with the next write
  HttpUpstreamStats stats_;
  std::unique_ptr<port::Timer> timer_;
  bool pump_posted_ = false;
  bool stopped_ = true;
  bool ending_ = false;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

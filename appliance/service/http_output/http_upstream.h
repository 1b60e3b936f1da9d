// HttpUpstream: posts events to HTTP servers, in the formats of core/http_output/format.h. Event plane's loop.
//
// - Requests have the field Idempotency-Key, whose value is the same when the same events are sent again, also after a
//   crash. A server that compares the values stores each event once.
// - Servers are tried in the order of the configuration. One without requests gets a connection each kProbeInterval.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/compression.h"
#include "core/http_output/distinct_times.h"
#include "core/http_output/exchange.h"
#include "core/http_output/size_evidence.h"
#include "service/events/delivery_protocol.h"
#include "service/events/server_probe.h"
#include "service/http/client.h"
#include "service/http_output/category_names.h"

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
  size_t connections = 1;  // requests at a time. With more than one, events may change their order
  Duration connect_timeout = 1s;
  Duration request_timeout = limits::kRequestTimeout;
  enum class Encoding : uint8_t { none, gzip, zstd } encoding = Encoding::none;  // of bodies
  std::optional<port::Proxy> proxy{};
  bool answers_with_page = false;

  bool may_meet_portal(size_t server) const { return !servers[server].tls && !answers_with_page; }
};

struct HttpUpstreamStats {
  uint64_t accepted = 0;
  uint64_t refused = 0;
  uint64_t failed = 0;
  uint64_t discarded = 0;
  uint64_t replaced_times = 0;

  using Self = HttpUpstreamStats;
  static constexpr MetricFamily kRequests{"http_upstream_requests_total", "Requests with events to HTTP servers.",
                                          "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(accepted, kRequests, "accepted"),
      PH_METRIC(refused, kRequests, "refused"),
      PH_METRIC(failed, kRequests, "failed"),
      PH_METRIC(discarded,
                {"http_upstream_discarded_events_total", "Events that an OTLP server rejected in a partial success."}),
      PH_METRIC(replaced_times,
                {"http_upstream_replaced_times_total",
                 "Events that were delivered with the current time, because the server refuses their own."}),
  };
};
static_assert(all_declared<HttpUpstreamStats>());

class HttpUpstream final : public DeliveryProtocol {
 public:
  static constexpr size_t kResponseMax = 16 * 1024 * 1024;
  static constexpr Duration kProbeInterval = 1min;
  static constexpr Duration kKeepConnection = 10s;

  HttpUpstream(HttpUpstreamOptions options, port::Loop& on, port::Network& network);
  std::map<StreamId, uint64_t> load(port::KeyedStore& store, const std::vector<port::OpenStream>&,
                                    port::WriteBatch&) override;
  Instant tend(bool busy) override;
  bool reachable() const override { return in_flight_ > 0 || std::ranges::any_of(states_, &State::reachable); }
  std::optional<size_t> free_server(size_t first) override;
  std::string destination_of(const event::Block& block) override;
  Slice text_of(const event::Block& message) const override {
    return post::message_text(message, options_.body.format);
  }
  size_t encoded_size(std::span<const post::Piece> pieces) const override;
  void begin(post::Batch& batch) override;
  void prepare(const std::string& destination, port::WriteBatch& entries) override;
  void send(const post::Request& events, size_t index, Done done) override;
  void stop() override;
  void add_status(UpstreamStatus& to) const override;
  void add_conditions(Conditions& to) const override;
  std::vector<MetricValue> metrics() const override { return values_of(stats_); }

 private:
  /// Responses of 401 in a row.
  struct Unauthorized {
    Instant since{};
    Instant pause_until{};
  };
  struct State {
    bool reachable = false;
    size_t credentials = 0;  // hash of the last Authorization
    std::optional<Unauthorized> unauthorized;
    Instant probe_at{};
    std::unique_ptr<ServerProbe> probe;
    post::TimeLimits time_limits;
    post::SizeEvidence sizes;
  };
  struct Delivery {
    post::Exchange exchange;
    const post::Request& events;
    size_t server;
    std::optional<std::string> authorization;
    Done done;
    size_t body_bytes = 0;  // of the last HTTP request, before compression
  };

  void post_next(std::unique_ptr<Delivery> delivery);
  void conclude(std::unique_ptr<Delivery> delivery, post::Answer answer, const Result<http::Response>& response);
  void post_empty(std::unique_ptr<Delivery> delivery, post::Answer answer);
  http::Request head_of(const Delivery& delivery, const std::string& id) const;
  http::Destination way_of(const Delivery& delivery) const;
  Slice body_of(Delivery& delivery);
  void probe(size_t index);
  post::Answer classify(const Result<http::Response>& response, size_t index, uint64_t events);

  HttpUpstreamOptions options_;
  port::Network& network_;
  std::optional<http::Client> client_;
  const bool by_category_;              // each category needs requests of its own
  std::vector<State> states_;           // by server
  std::optional<CategoryNames> names_;  // if a query or the name of an index contains the category
  size_t in_flight_ = 0;
  post::DistinctTimes distinct_times_;
  /// The memory of bodies is used again, because page faults cost more than to write a body. One for each connection.
  std::vector<std::shared_ptr<std::string>> buffers_;
  std::unique_ptr<StreamCompressor> zstd_;  // lives as long as the buffers, for the same reason
  Instant buffers_used_at_{};
  std::string discard_reason_;  // of the last partial success
  HttpUpstreamStats stats_;
};

}  // namespace ph::relay

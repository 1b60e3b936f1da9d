// LsdUpstream: sends events to receivers with the LSD protocol. Owned by the event plane's loop, between the driver
// and codec/lsd.
//
// The protocol acknowledges only whole requests and has no window. Several connections to each address therefore work
// in parallel, each with one request in flight. A real receiver responds at intervals of 50 ms.
// - Order: a stream has at most one request in flight over all connections. The lines of a source file therefore arrive
//   in order, also when a request fails and goes to another receiver.
// - Success is a response with exactly the tokens of the request. All other results are failures: an error response,
//   other tokens, a lost connection, no progress for request_timeout. The events are sent again after they are counted
//   as maybe_duplicate on disk, because the protocol has no way to ask a receiver for its events.
// - An error response denies the categories of the request. After several in a row, the address has one request at a
//   time and at most one per second until one succeeds.
//
// Store: u/lsd/<name>, written up to release 0.2.0: u8 version 1, u8 1 while requests may be in flight.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "service/events/delivery_protocol.h"
#include "service/lsd/lsd_request.h"

namespace ph::relay {

struct LsdUpstreamOptions {
  std::string name;
  std::vector<UpstreamAddress> addresses;
  size_t connections = 4;  // to each address
  size_t window_bytes = limits::kWindowDefault;
  Duration connect_timeout = 1s;
  std::optional<port::Proxy> proxy{};
  Duration request_timeout = limits::kRequestTimeout;
  bool gzip = false;
  std::optional<envelope::Here> envelope{};
};

struct LsdUpstreamStats {
  uint64_t requests = 0;  // responses with the tokens
  uint64_t refused = 0;   // responses with an error
  uint64_t failed = 0;    // other failures

  using Self = LsdUpstreamStats;
  static constexpr MetricFamily kRequests{"lsd_requests_total", "Requests to LSD receivers.", "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(requests, kRequests, "ok"),
      PH_METRIC(refused, kRequests, "refused"),
      PH_METRIC(failed, kRequests, "failed"),
  };
};
static_assert(all_declared<LsdUpstreamStats>());

class LsdUpstream final : public DeliveryProtocol {
 public:
  static constexpr size_t kRequestBytes = 4 * 1024 * 1024 - 64 * 1024;  // as large as those of LSD clients
  static constexpr Duration kRefusedMax = 1s;
  static constexpr unsigned kRefusalsInRow = 3;

  LsdUpstream(LsdUpstreamOptions options, port::Loop& on, port::Network& network);
  ~LsdUpstream() override;
  std::map<StreamId, uint64_t> load(port::KeyedStore& store, const std::vector<port::OpenStream>& open,
                                    port::WriteBatch& obsolete) override;
  Instant tend(bool busy) override;
  bool reachable() const override;
  std::optional<size_t> free_server(size_t first) override;
  bool serial(const std::string&) const override { return true; }
  std::string destination_of(const event::Block& block) override { return block.category; }
  Slice text_of(const event::Block& message) const override;
  void send(const post::Request& events, size_t server, Done done) override;
  void stop() override;
  void add_status(UpstreamStatus& to) const override;
  std::vector<MetricValue> metrics() const override { return values_of(stats_); }

 private:
  class Link;
  enum class State : uint8_t { closed, opening, free, busy };
  struct Address {
    std::vector<std::unique_ptr<Link>> links;
    unsigned refusals = 0;  // consecutive
    size_t count(State state) const;
    size_t open() const { return count(State::free) + count(State::busy); }
  };

  LsdUpstreamOptions options_;
  port::Network& network_;
  std::vector<Address> addresses_;
  size_t next_address_ = 0;  // follows the address of the last request, and wins a tie
  LsdUpstreamStats stats_;
};

}  // namespace ph::relay

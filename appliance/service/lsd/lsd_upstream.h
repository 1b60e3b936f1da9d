// LsdUpstream: sends events to receivers with the LSD protocol. Owned by the event plane's loop, between the sources
// and codec/lsd.
//
// The protocol acknowledges only whole requests and has no window. Several connections to each address therefore work
// in parallel, each with one request in flight. A real receiver responds at intervals of 50 ms.
// - Order: a stream has at most one request in flight over all connections. The lines of a source file therefore arrive
//   in order, also when a request fails and goes to another receiver.
// - Success is a response with exactly the tokens of the request. All other results are failures: an error response,
//   other tokens, a lost connection, no progress for request_timeout. The events are sent again after they are counted
//   as maybe_duplicate on disk, because the protocol has no way to ask a receiver for its events.
// - A failed address is tried again after 100 ms, doubling up to 10 s. After an error response the connection stays
//   open, but has one request at a time and at most one per second until one succeeds.
// - Events of a refused request are then sent alone, with their own back-off, so a category that a receiver cannot
//   write delays no other one. Events of a segment log are one stream, so there it delays the route.
// - Each response moves the cursor on disk at once, not within a second as for links, so a killed node repeats only the
//   events in flight. After an unclean end, the first window of each open stream is counted as maybe_duplicate. A
//   response also counts as a far acknowledgement.
//
// Store: u/lsd/<name>: u8 version 1, u8 1 while requests may be in flight.
// Limits: window_bytes in memory, waiting and in flight; about kRequestBytes per request.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/metrics.h"
#include "port/event_source.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/events/output.h"
#include "service/lsd/lsd_request.h"
#include "store/commit/committer.h"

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
  std::vector<std::string> json_routes;  // routes whose MQTT messages become JSON lines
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
// Large class: one state machine for all receivers.
class LsdUpstream final : public UpstreamOutput {
 public:
  static constexpr size_t kBatchBytes = 256 * 1024;
  static constexpr size_t kRequestBytes = 4 * 1024 * 1024 - 64 * 1024;  // as large as those of LSD clients
  static constexpr Duration kRefusedMax = 1s;
  static constexpr unsigned kRefusalsInRow = 3;

  LsdUpstream(LsdUpstreamOptions options, port::Loop& loop, port::Network& network, port::KeyedStore& store,
              commit::Committer& committer, std::vector<port::EventSource*> sources);
  ~LsdUpstream() override;
  void start() override;
  void finish() override;
  bool drained() const override;
  UpstreamStatus status() const override;
  std::vector<MetricValue> metrics() const override { return values_of(stats_); }
  const LsdUpstreamStats& stats() const { return stats_; }

 private:
  class Link;
  struct Part {
    port::Batch batch;
    bool counted = false;  // as maybe_duplicate
  };
  struct Stream {
    StreamId id;
    size_t source = 0;
    std::deque<Part> waiting;
    bool usable = false;  // will_use() is durable
    bool asked = false;   // will_use() was called
    bool in_flight = false;
    bool listed = false;  // in ready_
    bool alone = false;   // was refused: is not combined with others
    size_t counting = 0;  // number of maybe_duplicates being written
    unsigned failures = 0;
    Instant not_before{};
    uint64_t uncertain_bytes = 0;  // open at an unclean end: may have been sent before
    uint64_t uncertain_until = 0;
  };
  struct Flight {
    LsdRequest request;
    std::vector<std::pair<Stream*, std::deque<Part>>> taken;
    uint64_t events = 0;
    uint64_t bytes = 0;
  };
  struct Address {
    std::vector<std::unique_ptr<Link>> links;
    unsigned failures = 0;  // consecutive
    unsigned refusals = 0;  // consecutive
    Instant not_before{};
    uint64_t connects = 0;
    uint64_t failed = 0;
    std::string last_error;
  };

  void mark(bool open);
  void ask_to_use();
  void count_again(Stream& stream, uint64_t events);
  void pump();
  bool pull();
  void dispatch();
  void take(Stream& stream, Part part);
  void list(Stream& stream);
  void ready(Stream& stream);
  bool eligible(const Stream& stream, Instant now) const;
  Link* free_link();
  void open_links(bool wanted);
  std::unique_ptr<Flight> load();
  void add_to(Flight& flight, Stream& stream);
  void succeeded(Flight& flight);
  void failed(Flight& flight, bool refused);
  void address_failed(size_t address, std::string reason);
  void persist(size_t source);
  void watch();
  void soon();
  void rearm();

  LsdUpstreamOptions options_;
  port::Loop& loop_;
  port::Network& network_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  std::vector<port::EventSource*> sources_;
  std::vector<LsdRequestOptions> forms_;  // by source
  std::vector<Address> addresses_;
  std::map<std::pair<size_t, StreamId>, std::unique_ptr<Stream>> streams_;
  std::deque<Stream*> ready_;   // with events to send, in turn
  std::vector<bool> has_more_;  // sources that may have events
  std::vector<bool> persisting_, persist_again_;
  uint64_t held_bytes_ = 0;
  uint64_t held_events_ = 0;
  size_t next_source_ = 0;
  size_t next_address_ = 0;                // follows the address of the last request, and wins a tie
  bool marking_ = false, marked_ = false;  // the marker in the store: requests may be in flight
  bool pump_posted_ = false;
  bool stopped_ = true;
  LsdUpstreamStats stats_;
  std::unique_ptr<port::Timer> timer_;
  std::unique_ptr<port::Timer> watch_timer_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

// LsdServer: the receiving side of the LSD protocol (codec/lsd/frames.h), with the same stores as the link server.
// Owned by the event plane's loop.
//
//   request -> complete check -> its lines as blocks -> route -> chunk or segment log -> one group commit -> response
//
// Each connection has one request at a time; further ones wait and are answered in order. The response is sent when
// every line is durable, and contains exactly the (inode, offset) pairs of the request.
// - A request is accepted as a whole or not at all. If one of its categories is invalid or blocked, or its gzip data is
//   damaged, the response is "Failed to write results" and no line is written.
// - A full disk or spool is no error: the response waits, and the lines are tried again every second while the client
//   waits. If the client disconnects, it will send them again, so they are dropped.
// - A line without a newline at its end gets one. Empty elements are acknowledged and not written. The protocol has no
//   origin, so repeated events are written again (at least once).
//
// Limits: connections_max; 16 MiB per frame; kFramesBytes for all frames with their decompressed lines, others wait
// unread (frame_room.h). A large frame must arrive within kFrameTimeout, without its waits. kInflatedMax for the
// decompressed lines of a request, and kLinesMax for all after their filter. Large requests are decompressed and
// filtered off the loop (work_lanes.h).
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/limits.h"
#include "base/metrics.h"
#include "core/intake/frame_room.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/events/input.h"
#include "service/events/intake_totals.h"
#include "store/chunk/files_sink.h"
#include "store/commit/committer.h"

namespace ph::relay {

struct LsdServerOptions {
  port::Endpoint bind;
  NodeId self;
  std::vector<IntakeRoute> routes;
  // returns an index into routes; there is always a default
  std::function<size_t(std::string_view category)> route_of;
  size_t connections_max = limits::kLinkConnectionsMax;
  std::function<bool()> room = [] { return true; };  // space on the disk of the logs: DiskReserve::room()
  EntryFilters* filters = nullptr;                   // null: there are none
  LaneThreads lanes{};
};

struct LsdServerStats {
  // now
  uint64_t connections = 0;
  uint64_t held = 0;     // requests that wait for disk space
  uint64_t waiting = 0;  // frames that wait for memory
  // since the start
  uint64_t accepted = 0;
  uint64_t requests = 0;         // responses with the offsets
  uint64_t refused = 0;          // responses with an error
  uint64_t protocol_errors = 0;  // connections closed because of a length, or an incomplete frame
  uint64_t abandoned = 0;        // clients that disconnected before their response
  // since the first start, durable
  uint64_t events = 0;
  uint64_t bytes = 0;

  using Self = LsdServerStats;
  static constexpr Metric<Self> kMetrics[] = {
      {&Self::connections, "lsd_connections", {"lsd_server_connections", "Open connections of LSD clients."}},
      {&Self::held, "lsd_held", {"lsd_server_held_requests", "Requests that wait for disk space."}},
      {&Self::waiting, "lsd_waiting", {"lsd_server_waiting_frames", "Frames that wait for memory."}},
      {&Self::accepted, "lsd_accepted", {"lsd_server_connections_accepted_total", "Accepted connections."}},
      {&Self::requests,
       "lsd_requests",
       {"lsd_server_requests_total", "Requests of LSD clients whose events were stored."}},
      {&Self::refused, "lsd_refused", {"lsd_server_refused_total", "Requests answered with an error."}},
      {&Self::protocol_errors,
       "lsd_protocol_errors",
       {"lsd_server_protocol_errors_total", "Connections closed because of invalid or incomplete data."}},
      {&Self::abandoned,
       "lsd_abandoned",
       {"lsd_server_abandoned_total", "Clients that disconnected before their response."}},
      {&Self::events, "lsd_events", {"lsd_server_events_total", "Events received from LSD clients."}},
      {&Self::bytes, "lsd_bytes", {"lsd_server_received_bytes_total", "Bytes of these events."}},
  };
};
static_assert(all_declared<LsdServerStats>());
class LsdServer final : public Input {
 public:
  static constexpr size_t kFramesBytes = 32 * 1024 * 1024;
  static constexpr size_t kInflatedMax = 32 * 1024 * 1024;
  static constexpr size_t kLinesMax = 128UL * 1024 * 1024;
  static constexpr Duration kFrameTimeout = 60s;
  static constexpr Duration kRetryAfter = 1s;

  LsdServer(LsdServerOptions options, port::Loop& loop, port::Network& network, port::KeyedStore& store,
            commit::Committer& committer, chunk::FilesSink* sink);
  ~LsdServer() override;
  /// Reads the counters. Errors: of the store.
  Result<> load();
  Result<> start() override;
  /// Accepts no new connections, and responds "Server is shutting down" to requests that are not being written.
  void stop() override;
  port::Endpoint local() const;
  LsdServerStats stats() const;
  uint64_t events() const override { return stats().events; }
  std::map<std::string, IntakeCounters> direct_counters() const override { return totals_.direct(); }
  std::vector<MetricValue> metrics() const override { return values_of(stats()); }
  void add_conditions(Conditions& to) const override;

 private:
  class Session;
  struct Request;
  struct Job {
    std::weak_ptr<Session> session;
    port::Task work;  // uses neither the session nor the server
    port::Task done;
  };
  struct Lane {
    std::deque<Job> waiting;
    bool busy = false;
  };
  port::ConnectionHandler* accepted(std::unique_ptr<port::Connection>&& connection);
  void ended(Session& session);
  std::string_view fault(const Request& request) const;
  bool full(const Request& request) const;
  void place(Request& request);
  void committed(const std::shared_ptr<Request>& request, const Result<>& outcome);
  void wake();
  void run(size_t lane, Job job);
  void run_next(size_t lane);
  void tick();

  LsdServerOptions options_;
  port::Loop& loop_;
  port::Network& network_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  chunk::FilesSink* sink_;
  StreamId ingress_;
  uint64_t position_ = 0;
  std::unique_ptr<port::Listener> listener_;
  std::map<uint64_t, std::shared_ptr<Session>> sessions_;  // in the order of arrival
  FrameRoom room_{kFramesBytes};                           // for large frames
  std::array<Lane, kLanes.size()> lanes_;
  bool stopping_ = false;
  std::unique_ptr<port::Timer> ticker_;
  LsdServerStats stats_;
  IntakeTotals totals_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

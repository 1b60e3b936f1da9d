// LinkServer: the receiving side of the link protocol. One session per connection: handshake, received frames,
// acknowledgements and credit. The intake stores the events.
//
// Handshake: both nodes send HELLO. The server sends REFUSE with the reason and closes for another protocol version,
// this node's own id (a loop, or a copied data_dir), and a name that is not in the certificate. It closes older
// connections of the same (node, channel), and all of an older incarnation of (node, target), before it responds to the
// new one: their buffered bytes can then no longer arrive after the RESUMED.
//
// Limits: connections_max, handshake timeout, idle timeout; one memory budget for the events of all sessions, enforced
// by credit and by not reading frames without room (core/link/receiver_memory.h), and as much again for frames that are
// arriving (core/intake/frame_room.h). A sender that waits for either gets its credit again, as a sign of progress.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/elapsed_clock.h"
#include "base/limits.h"
#include "base/metrics.h"
#include "codec/link/compression.h"
#include "core/fleet/registry.h"
#include "core/intake/frame_room.h"
#include "core/link/receiver_memory.h"
#include "core/link/reports.h"
#include "port/loop.h"
#include "port/network.h"
#include "port/tallies.h"
#include "service/link/duplicate_node_id.h"
#include "service/link/intake.h"
#include "service/link/local_interest.h"
#include "service/link/staging.h"

namespace ph::relay {

class CommandSwitch;

struct LinkServerOptions {
  port::Endpoint bind;
  std::shared_ptr<port::TlsContext> tls;
  NodeId self;
  std::string name;
  std::string site;
  uint64_t incarnation = 0;
  size_t connections_max = limits::kLinkConnectionsMax;
  uint64_t memory = limits::kReceiverMemory;  // for events that are not committed yet, over all connections
  LocalInterest* local_interest = nullptr;    // null: filters are not sent to peers
  Peers* peers = nullptr;                     // null: without TLS the names of peers are not verified
  port::TallySink* tallies = nullptr;         // null: senders send none
  link::Reports* reports = nullptr;           // null: senders send none
  fleet::Registry* gateways = nullptr;        // null: senders are not listed
  RequestDesk* desk = nullptr;                // null: requests are refused
  CommandSwitch* commands = nullptr;          // null: senders open no channels
  const ElapsedClock* clock = nullptr;        // null: publish times are not converted
  bool relays = false;                        // the node has links to further nodes
};

struct LinkServerStats {
  uint64_t connections = 0;  // open, after the handshake
  uint64_t accepted = 0;
  uint64_t refused = 0;          // because of their HELLO
  uint64_t protocol_errors = 0;  // invalid data, wrong CRC, frames in a wrong order
  uint64_t handshake_timeouts = 0;
  uint64_t stalled = 0;  // connections closed because an incomplete frame blocked others
  uint64_t memory = 0;
  uint64_t memory_peak = 0;
  uint64_t memory_waits = 0;
  uint64_t over_credit = 0;
  uint64_t reports_refused = 0;
  uint64_t tallies_refused = 0;

  using Self = LinkServerStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(connections, {"receiver_connections", "Open connections of senders."}),
      PH_METRIC(accepted, {"receiver_connections_accepted_total", "Accepted connections."}),
      PH_METRIC(refused, {"receiver_connections_refused_total", "Connections refused because of their first message."}),
      PH_METRIC(protocol_errors, {"receiver_protocol_errors_total", "Connections closed because of invalid data."}),
      PH_METRIC(handshake_timeouts,
                {"receiver_handshake_timeouts_total", "Connections closed before their first message."}),
      PH_METRIC(stalled, {"receiver_stalled_total", "Connections closed because an incomplete frame blocked others."}),
      {&Self::memory, "memory_bytes", {"receiver_memory_bytes", "Received events that are not on disk yet."}},
      {&Self::memory_peak,
       "memory_peak_bytes",
       {"receiver_memory_peak_bytes", "Maximum of receiver_memory_bytes since the start."}},
      PH_METRIC(memory_waits, {"receiver_memory_waits_total", "Frames that waited for memory."}),
      PH_METRIC(over_credit, {"receiver_over_credit_total", "Frames that exceeded the credit of their sender."}),
      PH_METRIC(tallies_refused, {"receiver_tallies_refused_total",
                                  "Tallies of the path audit that were not valid, not permitted, or had no room."}),
      PH_METRIC(reports_refused, {"receiver_reports_refused_total",
                                  "Link reports without room, or of an origin that their sender may not relay."}),
  };
};
static_assert(all_declared<LinkServerStats>());
class LinkServer {
 public:
  static constexpr size_t kControlMax = 64 * 1024;   // frames without events that are processed immediately
  static constexpr size_t kResumeStreamsMax = 1024;  // in one RESUME
  // further ones wait in the kernel: 2,000 agents may reconnect at once
  static constexpr size_t kAcceptsASecond = 150;
  // with TLS, while the threads for handshakes keep up. A new connection takes about 0.5 ms of the loop
  static constexpr size_t kIdleAcceptsASecond = 1000;
  static constexpr Duration kTellAfter = std::chrono::milliseconds(50);  // combines several changes into one frame
  static constexpr Duration kIdleTimeout = 90s;                          // after the heartbeat of the sender

  /// If `staging` is null, strict senders are refused.
  LinkServer(LinkServerOptions options, port::Loop& loop, port::Network& network, Intake& intake, Staging* staging);
  ~LinkServer();
  Result<> start();
  /// Sends GOODBYE to all peers and accepts no new ones.
  void stop();
  /// The filters may have changed: sends the changes soon to the peers that requested them.
  void interest_changed();
  /// Sends a COMPARE frame on one connection of each sender whose mark `selects` accepts.
  void compare(const std::string& body, const std::function<bool(ByteView mark)>& selects);
  port::Endpoint local() const;
  LinkServerStats stats() const;
  /// Returns the node ids that several nodes use.
  std::vector<DuplicateNodeId> duplicates() const { return duplicates_.duplicates(loop_.now()); }
  /// Returns the sorted names of the senders that are connected, and whose heartbeat is not overdue.
  std::vector<std::string> live_senders() const;
  /// Returns null without TLS.
  const Peers* peers() const { return options_.peers; }

 private:
  class Session;
  port::ConnectionHandler* accepted(std::unique_ptr<port::Connection>&& connection);
  void introduced(Session& session);
  void replace(Session& older);
  void ended(Session& session);
  void tick();
  void close(Session& session, const link::StreamKey& key);
  void forget_later(uint64_t number);
  void let_in();
  Staging::Senders asked() const;

  LinkServerOptions options_;
  port::Loop& loop_;
  port::Network& network_;
  Intake& intake_;
  Staging* staging_;
  std::shared_ptr<link::ReceiverMemory> memory_;  // shared, because closed sessions still release memory
  FrameRoom arriving_;
  unsigned ticks_ = 0;
  std::unique_ptr<port::Listener> listener_;
  std::map<uint64_t, std::shared_ptr<Session>> sessions_;  // in the order of arrival
  std::map<std::pair<NodeId, uint64_t>, Session*> channels_;
  link::Decompressor decompressor_;
  std::unique_ptr<port::Timer> ticker_;
  std::unique_ptr<port::Timer> interest_timer_;
  LinkServerStats stats_;
  DuplicateNodeIdDetector duplicates_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

// Gaps in the messages from one node to the subscribers of another (service/cluster/docs/gaps.md). Pure; the
// MemoryQueue for a peer has one object of each class.
//
//   GapSender   at the publisher's node: notes the topics that the peer has not got, and reports them
//   GapWatch    at the subscriber's node: assumes a gap if the peer can no longer report it
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "codec/peer/node_packets.h"

namespace ph::cluster {

/// How much two nodes have exchanged since they have connected.
enum class PeerSync : uint8_t {
  none,
  routes,    // this node has a lease on the peer's subscriptions
  retained,  // and both have the same retained messages
};

/// A client that subscribes again has to get current retained messages, so a gap waits for their comparison. It waits
/// no longer than this, because the messages differ for ever if one node has no room for them.
inline constexpr Duration kGapSyncTimeout = 10s;

class GapSender {
 public:
  static constexpr Duration kReportInterval = 250ms;
  static constexpr size_t kTopicBytesMax = size_t{64} << 10;  // of one list; a longer one stands for any topic

  /// A message with QoS 1 or 2 that the peer does not get.
  struct Miss {
    ByteView topic;  // empty: unknown
    Instant at;      // of its publication
    bool retained = false;
    bool durable = false;  // durable sessions miss it, too
  };
  struct State {
    bool up = false;
    bool confirmed = false;  // the peer has each message that was acknowledged and not noted here
    bool stopping = false;   // this process acknowledges no further message
    PeerSync sync = PeerSync::none;
  };

  /// Notes a message for subscriptions that this node knows. The caller counts its drop.
  void dropped(const Miss& miss) { pending_[0].add(miss, 0, 0); }
  /// Notes a message that was not sent, while the peer may have had subscriptions from after `known_ms` of its clock.
  void unrouted(const Miss& miss, uint64_t known_ms) { pending_[1].add(miss, known_ms, 1); }
  /// Does the same for durable subscriptions, if the message is not kept for them. The caller counts that.
  void durable_unrouted(Miss miss, uint64_t known_ms) {
    miss.durable = true;
    pending_[1].add(miss, known_ms, 0);
  }
  bool any_pending() const { return !pending_[0].empty() || !pending_[1].empty(); }

  /// Call regularly while the peer is not connected.
  void on_absent(Instant now);
  void on_connected(Instant now);
  void on(const peer::GapReport& report);
  /// Returns the report that is due, if any. The peer must be connected.
  std::optional<peer::GapReport> poll(const State& state, Instant now);
  /// Returns true if the peer needs no further report before this process ends.
  bool finished() const { return standing_ == peer::Standing::ended && echo_ >= awaited_; }

 private:
  struct Topics {
    std::map<std::string, uint64_t, std::less<>> counts;
    size_t bytes = 0;
    bool any_topic = false;
    bool retained = false;
    bool durable = false;
    uint64_t count = 0;
    uint64_t known_ms = UINT64_MAX;
    Instant last = Instant::min();

    bool empty() const { return counts.empty() && !any_topic; }
    void add(const Miss& miss, uint64_t known, uint64_t uncounted);
    peer::Missed encode(Instant connected_at, Instant now) const;
  };

  bool may_report(const State& state, Instant now);

  std::array<Topics, 2> pending_;
  std::vector<Topics> sent_;  // until the peer has echoed `awaited_`
  bool resend_ = false;       // they were sent on an earlier connection
  bool answers_ = false;      // the peer waits for an echo
  bool reported_without_routes_ = false;
  peer::Standing standing_ = peer::Standing::unsure;
  uint64_t number_ = 0;
  uint64_t awaited_ = 0;
  uint64_t echo_ = 0;
  uint64_t received_ = 0;
  Instant connected_at_{};
  Instant next_report_{};
  std::optional<Instant> waits_since_;  // for the state of `sync`
};

class GapWatch {
 public:
  /// A report is the last word of a process only if the connection closes within kFresh after it, and if the port
  /// refuses connections, or another process answers, within kExitTime after that. A node that is cut off needs
  /// longer than these times to acknowledge a message without its peer, and to be taken for down.
  static constexpr Duration kFresh = 1500ms;
  static constexpr Duration kExitTime = 2500ms;
  static constexpr Duration kAbsenceMax = 30s;

  enum class Link : uint8_t { up, silent, closed, down, removed };

  /// `restarted`: it is another process.
  void on_connected(bool restarted, Instant now);
  void on(peer::Standing standing, Instant now);
  /// Call regularly, and soon after each change.
  void update(Link link, Instant now);

  /// If the subscriptions from some time on may have missed messages on any topic, returns that time once.
  std::optional<Instant> take(PeerSync sync, Instant now);
  Instant connected_at() const { return connected_at_; }
  /// Returns whether a message of that time is from a process whose end this node has seen, and has judged then.
  bool has_judged(Instant published) const { return published <= previous_lost_at_ + kFresh; }

 private:
  enum class Phase : uint8_t {
    absent,  // no process of the peer owes a report
    connected,
    lost,  // the process may still acknowledge messages
  };
  struct Gap {
    Instant from;
    Instant found;
  };

  void suspect(Instant from, Instant now);

  Phase phase_ = Phase::absent;
  peer::Standing standing_ = peer::Standing::unsure;
  bool timed_out_ = false;  // the present absence has caused a gap
  Instant connected_at_{};
  Instant heard_at_{};
  Instant lost_at_{};
  Instant previous_lost_at_{};  // of the last process before the present one that was connected to this node
  std::optional<Gap> gap_;
};

}  // namespace ph::cluster

// Detector: decides whether one peer is up, suspect or down. Pure; the transport has one for each peer.
//
// Each received byte proves that its channel works, so a heartbeat behind a backlog is not missed. Heartbeats report
// the silence that their sender measures, so both nodes notice a fault of one direction or one channel.
//
// All timeouts count running time: a gap between two ticks counts as at most two intervals. A node that was frozen or
// starved therefore reads its sockets before it suspects a peer.
#pragma once

#include <array>
#include <optional>
#include <string>

#include "codec/peer/frames.h"

namespace ph::cluster {

enum class Channel : uint8_t { metadata, messages };

enum class PeerState : uint8_t {
  unknown,  // after the start, until the peer connects, refuses, or is silent for the timeout; at most 3 timeouts
  up,       // connected, and both directions work
  suspect,  // silent for the timeout, or disconnected a moment ago
  down,
};

std::string_view state_name(PeerState state);

class Detector {
 public:
  static constexpr Duration kTickInterval = 250ms;
  static constexpr Duration kHeartbeatInterval = 500ms;
  static constexpr Duration kProbeInterval = 1s;

  /// `timeout` is the silence after which the peer is suspect: at least four heartbeat intervals.
  Detector(Duration timeout, Instant now) : timeout_(timeout), started_(now - 1us), ticked_(now), changed_(now) {}

  /// Advances the timeouts. Call every kTickInterval.
  void tick(Instant now);
  void on_connected(Instant now);
  /// Records the end of the connections, or of an attempt to connect. `certain`: the peer or its host has refused, so
  /// the peer is down at once.
  void on_failure(std::string cause, bool certain, Instant now);
  void on_bytes(Channel channel, Instant now);
  void on_heartbeat(const peer::Heartbeat& heartbeat, Instant now, WallTime wall);
  /// Records the answer of another node to a probe for this peer.
  void on_probed(const std::string& witness, bool reached, Instant now);

  peer::Heartbeat heartbeat(Instant now, WallTime wall) const;
  /// Returns the answer to the probe of another node.
  bool reached(Instant now) const;
  /// Returns the reason if the connections must be closed.
  std::optional<std::string> timed_out(Instant now) const;

  PeerState state() const { return state_; }
  Instant changed() const { return changed_; }
  /// Returns the reason why the peer is not up; empty if it is up.
  std::string cause(Instant now) const;
  Duration round_trip() const { return round_trip_; }
  Duration clock_offset() const { return clock_offset_; }

 private:
  /// Returns the silence after which the connections close. A new one is faster than TCP's retransmission.
  Duration close_after() const { return 2 * timeout_; }
  /// Returns the time as a suspect after which a disconnected peer is down.
  Duration down_after(Instant now) const { return has_witness(now) ? 3 * timeout_ : 3 * timeout_ / 2; }
  Duration running(Instant now) const;
  Duration silence(Instant now) const;
  std::string_view silence_cause(Instant now) const;
  bool has_witness(Instant now) const { return running(now) < reached_until_; }
  void decide(Instant now);
  void enter(PeerState state, Instant now);

  Duration timeout_;
  Instant started_;
  Instant ticked_;
  Instant changed_;
  PeerState state_ = PeerState::unknown;
  bool connected_ = false;
  std::string failure_ = "no answer";

  // Points in running time:
  Duration running_{};  // at the last tick
  Duration entered_{};
  std::array<Duration, 2> heard_{};  // by channel
  Duration excused_until_{};         // until then, this node itself has caused the silence that the peer reports
  Duration reached_until_{};         // expiry of the last positive answer to a probe
  Duration missed_until_{};          // expiry of the last negative one
  std::string witness_;

  // From the newest heartbeat:
  Duration echo_{};
  Instant echo_arrived_{};
  Duration reported_silence_{};
  Duration round_trip_{};
  Duration clock_offset_{};
};

}  // namespace ph::cluster

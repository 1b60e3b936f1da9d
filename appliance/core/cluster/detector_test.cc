#include "core/cluster/detector.h"

#include <gtest/gtest.h>

namespace ph::cluster {
namespace {

class DetectorTest : public testing::Test {
 protected:
  /// Lets time pass while bytes arrive on these channels. Returns the state after it.
  PeerState pass(Duration time, std::initializer_list<Channel> heard = {}) {
    for (const Instant end = now + time; now < end;) {
      now += Detector::kTickInterval;
      for (const Channel channel : heard) detector.on_bytes(channel, now);
      detector.tick(now);
    }
    return detector.state();
  }
  PeerState reported(Duration silence) {
    detector.on_heartbeat({.sent = sent += 1ms, .silence = silence}, now, {});
    return detector.state();
  }

  Instant now{1h};
  Duration sent{};
  Detector detector{2s, now};
};

TEST_F(DetectorTest, a_peer_that_never_answers_is_unknown_then_suspect_then_down) {
  detector.on_failure("no answer", false, now);
  EXPECT_EQ(pass(1750ms), PeerState::unknown);
  EXPECT_EQ(pass(250ms), PeerState::suspect);
  EXPECT_EQ(pass(2750ms), PeerState::suspect);
  EXPECT_EQ(pass(250ms), PeerState::down);
}

TEST_F(DetectorTest, a_peer_stays_unknown_during_a_slow_handshake_but_not_for_ever) {
  EXPECT_EQ(pass(5750ms, {Channel::metadata}), PeerState::unknown);
  EXPECT_EQ(pass(250ms, {Channel::metadata}), PeerState::suspect);
}

TEST_F(DetectorTest, a_lost_connection_makes_a_suspect_and_a_refusal_ends_the_doubt) {
  detector.on_connected(now);
  detector.on_failure("reset", false, now);
  EXPECT_EQ(detector.state(), PeerState::suspect);
  detector.on_failure("refused", true, now);
  EXPECT_EQ(detector.state(), PeerState::down);
  EXPECT_EQ(detector.cause(now), "refused");
}

TEST_F(DetectorTest, one_silent_channel_is_a_fault) {
  detector.on_connected(now);
  EXPECT_EQ(pass(1750ms, {Channel::metadata}), PeerState::up);
  EXPECT_FALSE(detector.reached(now));
  EXPECT_EQ(pass(250ms, {Channel::metadata}), PeerState::suspect);
  EXPECT_EQ(detector.heartbeat(now, {}).silence, 2s);
  EXPECT_FALSE(detector.timed_out(now));
  pass(2s, {Channel::metadata});
  EXPECT_EQ(detector.timed_out(now), "no heartbeat on the message channel");
}

TEST_F(DetectorTest, all_times_grow_with_the_timeout) {
  detector = Detector(20s, now);
  detector.on_connected(now);
  EXPECT_EQ(pass(19750ms), PeerState::up);
  EXPECT_EQ(pass(250ms), PeerState::suspect);
  pass(19750ms);
  EXPECT_FALSE(detector.timed_out(now));
  pass(250ms);
  ASSERT_EQ(detector.timed_out(now), "no heartbeat");
  detector.on_failure("no heartbeat", false, now);
  EXPECT_EQ(pass(9750ms), PeerState::suspect);
  EXPECT_EQ(pass(250ms), PeerState::down);
}

TEST_F(DetectorTest, silence_that_the_peer_reports_counts_with_hysteresis) {
  detector.on_connected(now);
  EXPECT_EQ(reported(1500ms), PeerState::up);
  EXPECT_EQ(reported(2s), PeerState::suspect);
  EXPECT_EQ(reported(1500ms), PeerState::suspect);
  EXPECT_EQ(reported(100ms), PeerState::up);
  detector.on_heartbeat({.sent = 1us, .silence = 3s}, now, {});
  EXPECT_EQ(detector.state(), PeerState::up) << "an older heartbeat is ignored";
}

TEST_F(DetectorTest, a_freeze_of_this_node_is_not_a_fault_of_the_peer) {
  detector.on_connected(now);
  now += 1min;
  EXPECT_EQ(reported(3s), PeerState::up);
  detector.tick(now);
  EXPECT_EQ(reported(4s), PeerState::up);
  EXPECT_FALSE(detector.timed_out(now));
  EXPECT_EQ(pass(1500ms), PeerState::suspect);
}

TEST_F(DetectorTest, a_witness_delays_down_but_does_not_prevent_it) {
  detector.on_connected(now);
  detector.on_failure("reset", false, now);
  for (int second = 1; second <= 6; ++second) {
    detector.on_probed("c", true, now);
    detector.on_probed("d", false, now);
    EXPECT_EQ(pass(1s), second < 6 ? PeerState::suspect : PeerState::down);
  }
  EXPECT_EQ(detector.cause(now), "reset; node c reaches it");
  detector.on_probed("c", false, now);
  EXPECT_EQ(detector.cause(now), "reset; other nodes do not reach it either");
}

TEST_F(DetectorTest, the_echo_gives_round_trip_and_clock_offset) {
  detector.on_connected(now);
  const Duration mine = detector.heartbeat(now, {}).sent;
  detector.on_heartbeat({.sent = 1s, .echo = mine, .echo_age = 100ms, .clock = WallTime(1min)}, now + 140ms, {});
  EXPECT_EQ(detector.round_trip(), 40ms);
  EXPECT_EQ(detector.clock_offset(), 1min + 20ms);
}

}  // namespace
}  // namespace ph::cluster

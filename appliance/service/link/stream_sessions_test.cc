#include "service/link/stream_sessions.h"

#include <gtest/gtest.h>

namespace ph::relay {
namespace {

struct ReleaseCounter final : IntakeClient {
  void acknowledge(StreamId, const link::Ack&) override {}
  void hold(StreamId, std::string_view) override {}
  void release(StreamId) override { ++released; }
  void consumed(uint64_t) override {}
  size_t released = 0;
};

// An agent sends the files of a category in their order, so a single released stream may have to wait for a held one.
TEST(StreamSessions, all_streams_continue_each_time_that_their_quota_has_room) {
  StreamSessions sessions;
  const auto client = std::make_shared<ReleaseCounter>();
  for (uint32_t round = 0; round < 5; ++round) {
    for (uint64_t stream = 1; stream <= 8; ++stream) {
      const link::StreamKey key{NodeId(), 0, StreamId{stream}};
      ASSERT_TRUE(sessions.accepts(key, round, client));
      sessions.send_hold(key, sessions.hold(key, {.text = "quota exceeded", .blocked = "app"}));
    }
    sessions.release([](const HoldReasons&) { return false; }, Instant{} + round * 10s);
    ASSERT_EQ(client->released, 8 * (round + 1));
  }
}

}  // namespace
}  // namespace ph::relay

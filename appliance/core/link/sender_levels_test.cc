// A sender with a receiver of release 0.4.0 that is not finalized (service/link/docs/releases.md).
#include <gtest/gtest.h>

#include "codec/event/retained_state.h"
#include "support/sender_script.h"

namespace ph::link {
namespace {

class UnfinalizedReceiver : public testing::Test {
 protected:
  UnfinalizedReceiver() {
    script_.sender().add_source({}, false);
    script_.sender().start(script_.now());
    script_.features = 0;
    script_.ready(0);
  }
  static event::Block message() { return {.kind = event::BlockKind::message, .category = "c", .events = 1}; }
  void offer(uint64_t position, const event::Block& block) {
    std::string packed;
    put_varint(packed, 1);
    put_sized(packed, event::encode(block));
    script_.sender().offer(0, {StreamId{7}, position, position + 1, block.events, Slice(std::move(packed))},
                           script_.now());
  }
  ReceiverStatus status() { return script_.sender().receivers().front(); }

  test::SenderScript script_{test::SenderScript::receivers(1)};
};

TEST_F(UnfinalizedReceiver, holds_only_the_stream_with_details_until_the_next_connection) {
  event::Block named = message();
  named.node_name = "shop";
  offer(0, message());
  offer(1, named);
  offer(2, message());
  EXPECT_EQ(script_.sent(), "r0 [0,1)");
  EXPECT_EQ(status().pause_reason, kNotFinalized);
  script_.ack(0, 7, 0, 1);
  script_.offer(1, 0, 30);
  EXPECT_EQ(script_.sent(), "r0 [0,30)");
  script_.ack(0, 1, 0, 30);

  script_.lose(0);
  script_.pass(2s);
  script_.features = features::origin;
  script_.ready(0);
  EXPECT_EQ(script_.sent(), "r0 [1,2) r0 [2,3)");
  EXPECT_EQ(status().held_streams, 0U);
}

TEST_F(UnfinalizedReceiver, gets_a_gap_for_a_comparison_of_retained_values_but_no_retained_message) {
  event::Block retained = message();
  retained.stamp = {1, 1};
  offer(0, event::wrap_summary(retained, "sums"));
  offer(1, retained);
  EXPECT_EQ(script_.sent(), "r0 [0,1)");
  EXPECT_EQ(status().stripped_batches, 1U);
  EXPECT_EQ(status().held_streams, 1U);
}

}  // namespace
}  // namespace ph::link

#include "codec/event/retained_state.h"

#include <gtest/gtest.h>

#include <string>

namespace ph::event {
namespace {

Block retained_door() {
  Block out;
  out.kind = BlockKind::message;
  out.category = "doors";
  out.id = {*NodeId::from_bytes("0123456789abcdef"), StreamId{3}, 4, 5};
  out.events = 1;
  out.hops = {"shop", "/abcdefghijk"};
  out.node_name = "shop-17";
  out.topic = "door/1";
  out.qos = 1;
  out.retain = true;
  out.properties = "\x01\x01";
  out.stamp = {77, 88};
  out.published = {5, 6000, true};
  out.payload = Slice(std::string("closed"));
  return out;
}

TEST(RetainedState, a_message_keeps_its_stamp_and_time_and_can_be_split) {
  const std::string bytes = encode(retained_door());
  ASSERT_TRUE(has_message_details(bytes));
  const auto block = decode(Slice(bytes));
  ASSERT_TRUE(block.has_value());
  EXPECT_EQ(block->stamp, retained_door().stamp);
  EXPECT_EQ(block->published, retained_door().published);
  const Parts parts = split(bytes).value_or(Parts());
  EXPECT_EQ(parts.payload, "closed");
  for (size_t size = 0; size < bytes.size() - parts.payload.size(); ++size)
    EXPECT_FALSE(decode(Slice(bytes.substr(0, size))).has_value()) << size;
}

TEST(RetainedState, an_offered_value_is_a_gap_without_events) {
  const auto block = decode(Slice(encode(wrap_value({retained_door(), true}))));
  ASSERT_TRUE(block.has_value());
  EXPECT_TRUE(block->gap);
  EXPECT_EQ(block->events, 0U);
  EXPECT_FALSE(unwrap_summary(*block).has_value());
  const OfferedValue value = unwrap_value(*block).value_or(OfferedValue());
  EXPECT_TRUE(value.second_hand);
  EXPECT_EQ(value.message.topic, "door/1");
  EXPECT_EQ(value.message.properties, "\x01\x01");
  EXPECT_EQ(value.message.payload.view(), "closed");
}

TEST(RetainedState, the_provenance_has_origin_name_and_hops) {
  const std::string bytes = encode_provenance(retained_door());
  Block block;
  ASSERT_TRUE(restore_provenance(bytes, block));
  EXPECT_EQ(block.id.origin, retained_door().id.origin);
  EXPECT_EQ(block.node_name, "shop-17");
  EXPECT_EQ(block.hops, retained_door().hops);
  EXPECT_FALSE(restore_provenance(ByteView(bytes).substr(0, bytes.size() - 1), block));
}

}  // namespace
}  // namespace ph::event

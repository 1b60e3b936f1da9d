#include "codec/event/block.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "codec/event/reused_block.h"

namespace ph::event {
namespace {

Block lines_block() {
  Block b;
  b.category = "clicks";
  b.id = {Random(1).node_id(), StreamId{77}, 1000, 1012};
  b.events = 3;
  b.accepted_at = from_unix_ms(1'700'000'000'000);
  b.hops = {"ams"};
  b.payload = Slice(std::string("abc\ndef\nghi\n"));
  return b;
}

Block message_block() {
  Block b;
  b.kind = BlockKind::message;
  b.category = "payments";
  b.id = {Random(2).node_id(), StreamId{5}, 9, 10};
  b.events = 1;
  b.qos = 2;
  b.retain = true;
  b.topic = "pos/1/payment";
  b.expiry_seconds_plus_one = 31;
  b.properties = std::string("\x01\x01", 2);
  b.payload = Slice(std::string("{\"eur\":1}"));
  return b;
}

void expect_equal(const Block& a, const Block& b) {
  EXPECT_EQ(encode(a), encode(b));
  EXPECT_EQ(a.payload.view(), b.payload.view());
  EXPECT_EQ(a.id, b.id);
  EXPECT_EQ(a.hops, b.hops);
  EXPECT_EQ(a.topic, b.topic);
  EXPECT_EQ(a.qos, b.qos);
  EXPECT_EQ(a.retain, b.retain);
}

TEST(Block, a_reused_block_keeps_no_field_of_the_earlier_one) {
  const Block full{.kind = BlockKind::message,
                   .category = "c",
                   .events = 1,
                   .hops = {"a", "b"},
                   .node_name = "node",
                   .file = "client",
                   .topic = "t",
                   .qos = 2,
                   .retain = true,
                   .expiry_seconds_plus_one = 5,
                   .properties = "p",
                   .stamp = {3, 4},
                   .published = {1, 2, true},
                   .payload = Slice("x")};
  const Block plain{.kind = BlockKind::message, .category = "d", .events = 1};
  const Block line{.category = "e", .id = {.last = 2}, .events = 1, .payload = Slice("y\n")};
  Block reused;
  for (const Block* block : {&full, &plain, &full, &line}) {
    ASSERT_TRUE(decode_into(Slice(encode(*block)), reused));
    EXPECT_EQ(encode(reused), encode(*block));
  }
  EXPECT_EQ(reused.topic + reused.properties, "");
  EXPECT_FALSE(reused.stamp || reused.published.clock != 0 || reused.expiry_seconds_plus_one != 0);
}

}  // namespace

TEST(Block, round_trips) {
  for (const Block& b : {lines_block(), message_block()}) {
    auto back = decode(Slice(encode(b)));
    ASSERT_TRUE(back) << back.error().to_string();
    expect_equal(*back, b);
  }
}

TEST(Block, rejects_every_truncation_of_its_header) {
  for (const Block& b : {lines_block(), message_block()}) {
    std::string header;
    encode_header(b, header);
    for (size_t cut_at = 0; cut_at < header.size(); ++cut_at)
      EXPECT_FALSE(decode(Slice(header.substr(0, cut_at)))) << "cut at " << cut_at;
  }
}

TEST(Block, origin_details_need_version_2_and_survive_hops_and_spools) {
  for (Block block : {lines_block(), message_block()}) {
    EXPECT_FALSE(has_origin_details(encode(block)));
    block.node_name = "gw-17";
    block.file = std::string(2000, 'd') + "/a.log";
    block.hops = {"ams"};
    const std::string hopped = encode(block);
    EXPECT_TRUE(has_origin_details(hopped));
    const Block read = *decode(Slice(hopped));
    EXPECT_EQ(read.node_name, "gw-17");
    EXPECT_EQ(read.file, block.file.substr(block.file.size() - kFileMax));
    EXPECT_EQ(read.topic, block.topic);
    EXPECT_EQ(split(hopped)->payload, block.payload.view());
    std::string joined;
    join(*split(hopped), joined);
    EXPECT_EQ(joined, hopped);
  }
}

TEST(Block, rejects_a_newer_version_by_name) {
  std::string bytes = encode(lines_block());
  bytes[0] = static_cast<char>(5 << 4 | 1);
  EXPECT_EQ(decode(Slice(bytes)).error().code, errors::newer_version);
}

TEST(Block, rejects_lines_that_disagree_with_their_count_or_range) {
  Block b = lines_block();
  b.events = 2;
  EXPECT_EQ(decode(Slice(encode(b))).error().code, errors::malformed);
  b = lines_block();
  b.id.last++;
  EXPECT_EQ(decode(Slice(encode(b))).error().code, errors::malformed);
  b = lines_block();
  b.payload = Slice(std::string("abc\ndef\ngh\ni"));
  EXPECT_EQ(decode(Slice(encode(b))).error().code, errors::malformed);
}

TEST(Block, taken_apart_and_joined_is_the_same_bytes) {
  Block gap;
  gap.gap = true;
  gap.topic = "dropped";
  gap.id = {NodeId{}, StreamId{3}, 5, 500};
  for (const Block& b : {lines_block(), message_block(), gap}) {
    const std::string bytes = encode(b);
    auto parts = split(bytes);
    ASSERT_TRUE(parts);
    EXPECT_EQ(parts->first, b.id.first);
    EXPECT_EQ(parts->span, b.id.last - b.id.first);
    EXPECT_EQ(parts->events, b.events);
    EXPECT_EQ(parts->payload, b.payload.view());
    std::string again;
    join(*parts, again);
    EXPECT_EQ(again, bytes);
    for (size_t cut_at = 0; cut_at < bytes.size() - b.payload.size(); ++cut_at)
      EXPECT_FALSE(split(ByteView(bytes).substr(0, cut_at))) << cut_at;
  }
}

TEST(Block, is_not_taken_apart_when_its_bytes_would_not_come_back) {
  std::string bytes = encode(message_block());
  const size_t first_at = 1 + 1 + 1 + message_block().category.size() + 16 + 8;
  ASSERT_EQ(bytes[first_at], 9);
  bytes.replace(first_at, 1, "\x89\x00", 2);  // the same number, one byte longer
  ASSERT_TRUE(decode(Slice(bytes)));
  EXPECT_FALSE(split(bytes));
  bytes = encode(message_block());
  bytes[0] = 4 << 4 | 1;
  EXPECT_FALSE(split(bytes)) << "newer";
  EXPECT_FALSE(split("")) << "empty";
}

TEST(Block, cuts_at_line_ends) {
  Block part = cut(lines_block(), 1004, 1012);
  EXPECT_EQ(part.payload.view(), "def\nghi\n");
  EXPECT_EQ(part.events, 2u);
  EXPECT_EQ(part.id.first, 1004u);
  ASSERT_TRUE(decode(Slice(encode(part))));
}

TEST(Category, case_F7_names_are_refused) {
  for (std::string name :
       {std::string(), std::string(".."), std::string("../evil"), std::string("a/b"), std::string(300, 'x'),
        std::string("a\nb"), std::string("a\0b", 3), std::string(".hidden"), std::string("a\x7F")})
    EXPECT_FALSE(category_fault(name).empty()) << name;
  for (std::string name : {"clicks", "a.b", "error_log", "ünï"}) EXPECT_TRUE(category_fault(name).empty()) << name;
}

}  // namespace ph::event

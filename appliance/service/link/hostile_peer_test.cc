// Frames with extreme numbers: a peer must not stop, crash or mislead the receiver with them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "codec/event/passed_over.h"
#include "support/link_receiver.h"

namespace ph::relay {
namespace {

const NodeId kPeer = Random(1).node_id();

struct HostilePeerTest : testing::Test, test::LinkReceiver {
  ~HostilePeerTest() override { stop(); }
  test::LinkClient client;
  void connect_client(bool passes_on = false) {
    fabric.window = 2 * limits::kFrameMax;
    start({.passes_on = passes_on});
    connect(client, kPeer, "peer");
  }
  void expect_alive() {
    client.got.clear();
    client.send(link::Ping{5});
    settle();
    ASSERT_TRUE(client.last<link::Pong>());
  }
};

}  // namespace

TEST_F(HostilePeerTest, an_event_that_covers_2_to_the_62_positions_is_taken_once) {
  connect_client();
  const uint64_t many = uint64_t{1} << 62;
  event::Block block = test::lines_block("clicks", {kPeer, StreamId{1}, 5, 5 + many}, "x\n");
  block.truncated = true;
  for (uint64_t stream : {1, 2}) {
    client.send(link::Events{
        .stream = StreamId{stream}, .first = 0, .last = many, .events = 1, .packed = test::packed_block(block, many)});
    settle();
  }
  expect_alive();
  EXPECT_EQ(lines("clicks"), "x\n");
  EXPECT_EQ(intake->counters().duplicates, 1u);
}

TEST_F(HostilePeerTest, a_frame_of_a_million_refused_blocks_is_answered_in_frames_that_fit) {
  connect_client();
  constexpr uint64_t kBlocks = 1'000'000;
  std::string packed;
  for (uint64_t i = 0; i < kBlocks; ++i) {
    put_varint(packed, 1);
    put_sized(packed, i % 2 ? "\xF1" : "");  // two kinds of garbage, refused for two reasons
  }
  client.send(link::Events{
      .stream = StreamId{1}, .first = 0, .last = kBlocks, .events = 1, .packed = Slice(std::move(packed))});
  settle();
  uint64_t rejected = 0, accepted = 0;
  for (const link::Frame& frame : client.got)
    if (const auto* ack = std::get_if<link::Ack>(&frame)) {
      for (const link::Reject& r : ack->rejects) rejected += r.last - r.first;
      for (const link::Span& s : ack->accepted) accepted += s.last - s.first;
    }
  EXPECT_EQ(rejected, kBlocks);
  EXPECT_EQ(accepted, kBlocks);
  expect_alive();
}

TEST_F(HostilePeerTest, an_event_that_its_hop_makes_too_long_is_refused) {
  fabric.window = 2 * limits::kFrameMax;
  start({.passes_on = true});
  connect(client, kPeer, std::string(200, 's'));  // also the name of its site
  std::string line(limits::kFrameMax - 100, 'x');
  line.back() = '\n';
  const uint64_t size = line.size();
  const event::Block block = test::lines_block("clicks", {kPeer, StreamId{1}, 0, size}, std::move(line));
  client.send(link::Events{
      .stream = StreamId{1}, .first = 0, .last = size, .events = 1, .packed = test::packed_block(block, size)});
  settle();
  EXPECT_EQ(intake->counters().rejected, 1u);
  EXPECT_EQ(log->durable_end(), log->first_sequence());
  expect_alive();
}

TEST_F(HostilePeerTest, a_stream_with_too_many_far_ranges_is_held_until_its_events_are_delivered) {
  far_ranges_max = 4;
  connect_client(true);
  event::Block passed_over;
  passed_over.gap = true;
  passed_over.topic = event::kPassedOver;
  passed_over.id = {kPeer, StreamId{1}, 0, 1};
  // The first event of each pair ends here, the second one waits in the log.
  const auto send_pair = [&](uint64_t number, uint64_t hold_epoch) {
    const uint64_t first = 3 * number;
    const event::Block line = test::lines_block("clicks", {kPeer, StreamId{1}, first + 1, first + 3}, "x\n");
    std::string packed(test::packed_block(passed_over, 1).view());
    packed += test::packed_block(line, 2).view();
    client.send(link::Events{.stream = StreamId{1},
                             .hold_epoch = static_cast<uint32_t>(hold_epoch),
                             .first = first,
                             .last = first + 3,
                             .events = 2,
                             .wants_far = true,
                             .packed = Slice(std::move(packed))});
    settle();
  };
  for (uint64_t n = 0; n < 6; ++n) send_pair(n, 0);
  EXPECT_EQ(intake->counters().events, 4u);
  ASSERT_TRUE(client.last<link::Hold>());
  EXPECT_EQ(client.last<link::Hold>()->reason, "too many events wait for the end of their path");
  settle(3s);
  EXPECT_FALSE(client.last<link::Release>());
  intake->far_reached("default", {0, log->durable_end()});
  settle(3s);
  ASSERT_TRUE(client.last<link::Release>());
  send_pair(4, 1);
  EXPECT_EQ(intake->counters().events, 5u);
}

TEST_F(HostilePeerTest, spare_copies_are_given_up_before_their_far_ranges_hold_any_stream) {
  far_ranges_max = 8;
  connect_client(true);
  // The first event of each pair ends here, the second one waits in the log.
  const auto send_pair = [&](StreamId stream, uint64_t number, bool spare) {
    const uint64_t first = 3 * number;
    event::Block passed_over;
    passed_over.gap = true;
    passed_over.topic = event::kPassedOver;
    passed_over.id = {kPeer, stream, first, first + 1};
    std::string packed(test::packed_block(passed_over, 1).view());
    packed += test::packed_block(test::lines_block("clicks", {kPeer, stream, first + 1, first + 3}, "x\n"), 2).view();
    client.send(link::Events{.stream = stream,
                             .first = first,
                             .last = first + 3,
                             .events = 2,
                             .wants_far = true,
                             .packed = Slice(std::move(packed)),
                             .spare = spare});
    settle();
  };
  const auto far_end = [&] {
    const link::Ack* const ack = client.last<link::Ack>();
    return ack && !ack->far.empty() ? ack->far.back().last : 0;
  };
  send_pair(StreamId{1}, 0, true);
  EXPECT_EQ(far_end(), 1u) << "the sender keeps its copy of the line";
  for (uint64_t n = 1; n < 40; ++n) send_pair(StreamId{1}, n, true);
  EXPECT_EQ(far_end(), 120u) << "the sender may delete it";
  for (uint64_t n = 0; n < 3; ++n) send_pair(StreamId{2}, n, false);
  EXPECT_EQ(far_end(), 7u) << "ack = far still waits for the end of the path";
  EXPECT_EQ(intake->counters().events, 43u);
  EXPECT_FALSE(client.last<link::Hold>());
}

TEST_F(HostilePeerTest, a_damaged_record_of_a_stream_does_not_prevent_the_start) {
  connect_client();
  const event::Block block = test::lines_block("clicks", {kPeer, StreamId{1}, 0, 2}, "x\n");
  for (uint64_t stream : {1, 2})
    client.send(link::Events{
        .stream = StreamId{stream}, .first = 0, .last = 2, .events = 1, .packed = test::packed_block(block, 2)});
  settle();
  const std::string key = link::store_key({kPeer, link::target_hash("fra"), StreamId{1}});
  stop();
  port::WriteBatch damage;
  damage.put(key, "\1damaged");
  store.write(damage, true).value();
  start({});
  EXPECT_EQ(intake->streams(), 1u);
}

TEST_F(HostilePeerTest, the_staging_log_counts_the_events_that_it_holds) {
  connect_client();
  for (uint64_t attempt : {1, 2})
    client.send(link::Events{
        .stream = StreamId{attempt},
        .first = 0,
        .last = 4,
        .events = UINT64_MAX,
        .packed = test::packed_block(test::lines_block("clicks", {kPeer, StreamId{attempt}, 0, 4}, "a\nb\n"), 4),
        .attempt = attempt});
  settle();
  ASSERT_EQ(staging->stats().staged, 2u);
  stop();
  auto staged = spool::SegmentLog::open({.name = "@staged", .directory = "/far/staged"}, files, store, loop.random());
  EXPECT_EQ(staged.value()->durable_events(), 4u);
}

TEST_F(HostilePeerTest, numbers_that_sums_cannot_hold_are_refused) {
  connect_client(true);
  event::Block gap;
  gap.gap = true;
  gap.category = "clicks";
  gap.id = {kPeer, StreamId{1}, 0, 1};
  gap.events = UINT64_MAX;
  event::Block late = test::lines_block("clicks", {kPeer, StreamId{1}, 0, 2}, "x\n");
  late.accepted_at = from_unix_ms(INT64_MIN);
  event::Block message;
  message.kind = event::BlockKind::message;
  message.category = "clicks";
  message.topic = "a";
  message.events = 1;
  message.id = {kPeer, StreamId{1}, 0, 1};
  message.expiry_seconds_plus_one = UINT64_MAX;
  uint64_t at = 0;
  for (const event::Block& block : {gap, late, message}) {
    client.send(link::Events{
        .stream = StreamId{1}, .first = at, .last = at + 2, .events = 1, .packed = test::packed_block(block, 2)});
    at += 2;
  }
  settle();
  EXPECT_EQ(log->durable_end(), log->first_sequence());
  EXPECT_EQ(intake->counters().gap_events, 0u);
  expect_alive();
}

}  // namespace ph::relay

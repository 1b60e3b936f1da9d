#include "core/agent/id_history.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "base/random.h"
#include "codec/event/block.h"
#include "codec/event/time_stride.h"

namespace ph::agent {
namespace {

TEST(IdHistory, a_crash_loop_stays_bounded_and_gives_no_line_an_earlier_epoch) {
  IdHistory history;
  for (uint64_t run = 1; run <= 1000; ++run) {
    history.begin({run * 10, run + 5000});  // a run that sends nothing
    history.begin({run * 10, run});
  }
  EXPECT_EQ(history.runs.size(), IdHistory::kRunsMax);
  EXPECT_TRUE(history.is_valid());
  for (uint64_t run = 1; run <= 1000; ++run) EXPECT_GE(history.at(run * 10).epoch, run);
  EXPECT_EQ(std::tuple(history.at(9).epoch, history.at(10).epoch, history.at(10'000).epoch), std::tuple(0U, 1U, 1000U));
  history.forget_before(9995);
  EXPECT_THAT(history.runs, testing::ElementsAre(IdHistory::Run{9990, 999}, IdHistory::Run{10'000, 1000}));
}

TEST(IdHistory, a_line_has_the_id_of_the_run_in_which_it_ends) {
  const StreamId cursor{7};
  const event::Block lines{.category = "a",
                           .id = {{}, cursor, 100, 116},
                           .events = 4,
                           .payload = Slice(std::string("one\ntwo\nsix\nten\n"))};
  std::string packed;
  put_varint(packed, 16);
  put_sized(packed, event::encode(lines));
  const IdHistory history{.runs = {{104, 1}, {114, 2}}};
  const Slice result = with_ids_of_runs(Slice(std::move(packed)), 100, 116, cursor, history);
  std::vector<std::tuple<std::string, uint64_t, StreamId>> blocks;
  for (Reader in(result.view()); !in.at_end();) {
    const uint64_t span = in.varint();
    const event::Block block = event::decode(Slice(std::string(in.sized()))).value();
    EXPECT_EQ(span, block.payload.size());
    blocks.emplace_back(block.payload.view(), block.id.first, block.id.stream);
  }
  EXPECT_THAT(blocks, testing::ElementsAre(std::tuple("one\n", 100, cursor),
                                           std::tuple("two\nsix\n", 104, id_stream({}, cursor, 1)),
                                           std::tuple("ten\n", 112, id_stream({}, cursor, 2))));
}

TEST(IdHistory, each_run_has_its_own_stream_whose_nanoseconds_continue_those_of_the_file) {
  Random random(1);
  const NodeId node = random.node_id();
  const StreamId cursor = random.stream_id();
  const auto shift = [&node](StreamId stream) {
    return event::first_shift(node, stream) % event::kShiftsOfMillisecond;
  };
  std::set<StreamId> streams{cursor};
  for (int run = 0; run < 1000; ++run) {
    const StreamId stream = id_stream(node, cursor, random.next());
    EXPECT_TRUE(streams.insert(stream).second);
    EXPECT_EQ(shift(stream), shift(cursor));
  }
}

}  // namespace
}  // namespace ph::agent

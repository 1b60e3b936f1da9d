#include "service/events/seen_events.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <ctime>

#include "service/events/loop_stop.h"
#include "service/events/packed.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

using event::BlockKind;
using link::Range;
using testing::ElementsAre;
using testing::IsEmpty;

const NodeId kOrigin = Random(1).node_id();

struct SeenTest : testing::Test {
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store};
  std::unique_ptr<SeenEvents> seen = open();

  std::unique_ptr<SeenEvents> open(size_t pages_max = SeenEvents::kPagesMax) {
    auto made = std::make_unique<SeenEvents>(loop, store, committer, pages_max);
    made->load().value();
    return made;
  }
  static event::EventId id(uint64_t first, uint64_t last, uint64_t stream = 7) {
    return {kOrigin, StreamId{stream}, first, last};
  }
  /// As a group commit: whether it is durable or failed.
  void take(std::string_view scope, BlockKind kind, const event::EventId& what, bool succeeds = true) {
    SeenEvents::Marks marks;
    port::WriteBatch entries;
    seen->mark(scope, kind, what, marks);
    seen->put(marks, entries);
    if (succeeds) {
      store.write(entries, true).value();
      seen->durable(marks);
    } else {
      seen->undo(marks);
    }
  }
  /// Returns a message, or a line of ten bytes, with this number in its stream. `variant` makes it another event.
  static event::Block numbered(BlockKind kind, uint64_t number, int variant = 0) {
    const uint64_t size = kind == BlockKind::lines ? 10 : 1;
    event::Block block{.kind = kind, .id = id(number * size, (number + 1) * size), .events = 1};
    block.accepted_at = from_unix_ms(static_cast<int64_t>(5000 + number / 3) - variant);
    block.payload = Slice(std::to_string(100'000'000 + 2 * number + static_cast<uint64_t>(variant)) + "\n");
    return block;
  }
  void take_numbered(BlockKind kind, uint64_t first, uint64_t last) {
    for (uint64_t number = first; number < last; ++number) {
      const event::Block block = numbered(kind, number);
      SeenEvents::Marks marks;
      port::WriteBatch entries;
      seen->mark("r/a", kind, block.id, marks, &block);
      seen->put(marks, entries);
      store.write(entries, true).value();
      seen->durable(marks);
    }
  }
  /// Restarts first, so that no earlier answer counts.
  bool contests(const event::Block& block) {
    seen = open();
    SeenEvents::Marks marks;
    return seen->contests("r/a", block, marks);
  }
  size_t stored() {
    size_t count = 0;
    store.scan("d/p/", [&](ByteView, ByteView) { return ++count > 0; }).value();
    return count;
  }
};

}  // namespace

TEST_F(SeenTest, another_event_is_recognized_at_each_known_position) {
  for (const BlockKind kind : {BlockKind::message, BlockKind::lines}) {
    port::WriteBatch all;
    store.scan("d/", [&](ByteView key, ByteView) { return all.remove(std::string(key)), true; }).value();
    store.write(all, true).value();
    seen = open();
    take_numbered(kind, 0, 900);
    for (uint64_t number = 0; number < 900; ++number) {
      ASSERT_FALSE(contests(numbered(kind, number))) << number;
      ASSERT_TRUE(contests(numbered(kind, number, 1))) << number;
    }
  }
}

TEST_F(SeenTest, recent_samples_have_a_limit_that_costs_no_mark) {
  constexpr uint64_t kEraBytes = 4096;
  seen = std::make_unique<SeenEvents>(loop, store, committer, SeenEvents::kPagesMax, kEraBytes);
  seen->load().value();
  take_numbered(BlockKind::message, 0, 4000);
  loop.advance(std::chrono::seconds(5));
  size_t bytes = 0;
  store.scan("d/p/", [&](ByteView key, ByteView value) { return (bytes += key.size() + value.size()) > 0; }).value();
  EXPECT_LT(bytes, 3 * kEraBytes);
  EXPECT_THAT(seen->unseen("r/a", BlockKind::message, id(0, 4000)), IsEmpty());
  for (uint64_t number = 3600; number < 4000; ++number) ASSERT_TRUE(contests(numbered(BlockKind::message, number, 1)));
  EXPECT_FALSE(contests(numbered(BlockKind::message, 100)));
}

TEST_F(SeenTest, no_other_message_passes_for_a_confirmed_copy_when_the_recent_samples_are_gone) {
  seen = std::make_unique<SeenEvents>(loop, store, committer, SeenEvents::kPagesMax, 4096);
  seen->load().value();
  take_numbered(BlockKind::message, 0, 5000);
  loop.advance(std::chrono::seconds(5));
  seen = open();
  const auto is_confirmed = [this](const event::Block& block) {
    SeenEvents::Evidence evidence;
    seen->add_evidence("r/a", block, block.id.first, evidence);
    return evidence.same == block.id.first || !evidence.more;
  };
  uint64_t confirmed = 0;
  for (uint64_t number = 0; number < 4096; ++number) {
    confirmed += is_confirmed(numbered(BlockKind::message, number)) ? 1 : 0;
    const event::Block other = numbered(BlockKind::message, number, 1);
    ASSERT_TRUE(!is_confirmed(other) || contests(other)) << number;
  }
  EXPECT_LT(confirmed, 100U) << "the recent samples of this page are gone";
  EXPECT_TRUE(is_confirmed(numbered(BlockKind::message, 4095))) << "the last message of a page ends each wait";
}

TEST_F(SeenTest, a_removed_route_is_remembered_as_long_as_its_marks) {
  uint64_t stream = 0;
  const auto reload = [&](const std::vector<std::string>& routes) {
    seen = open();
    seen->set_routes(routes);
    take("r/any", BlockKind::message, id(0, 1, ++stream));
    return seen->former_routes();
  };
  EXPECT_THAT(reload({"a", "b"}), IsEmpty());
  EXPECT_THAT(reload({"c", "b"}), ElementsAre("a"));
  EXPECT_THAT(reload({"d", "b"}), ElementsAre("c", "a"));
  EXPECT_THAT(reload({"a", "b"}), ElementsAre("d", "c"));
  for (int generation = 0; generation < 2; ++generation) {
    loop.advance(SeenEvents::kKeepFor + std::chrono::hours(1));
    EXPECT_THAT(reload({"a", "b"}), ElementsAre("d", "c"));
  }
  EXPECT_THAT(reload({"a", "b"}), IsEmpty());
  for (int n = 0; n < 20; ++n) EXPECT_LE(reload({std::to_string(n)}).size(), 8U);
}

TEST_F(SeenTest, an_event_is_seen_in_its_scope_also_after_a_restart) {
  EXPECT_THAT(seen->unseen("r/all", BlockKind::message, id(5, 6)), ElementsAre(Range{5, 6}));
  take("r/all", BlockKind::message, id(5, 6));
  for (int restart = 0; restart < 2; ++restart) {
    EXPECT_THAT(seen->unseen("r/all", BlockKind::message, id(5, 6)), IsEmpty());
    EXPECT_THAT(seen->unseen("r/other", BlockKind::message, id(5, 6)), ElementsAre(Range{5, 6}));
    EXPECT_THAT(seen->unseen("r/all", BlockKind::message, id(5, 6, 8)), ElementsAre(Range{5, 6}));
    EXPECT_THAT(seen->unseen("r/all", BlockKind::message, id(4, 8)), ElementsAre(Range{4, 5}, Range{6, 8}));
    seen = open();
  }
}

TEST_F(SeenTest, a_page_has_a_maximum_of_ranges_and_can_be_read_again) {
  constexpr uint64_t kMax = SeenEvents::kPageRangesMax;
  // Only a page that was stored without parts can be that long.
  SeenEvents::Marks marks;
  seen->mark("s", BlockKind::lines, id(0, 1), marks);
  port::WriteBatch entries;
  seen->put(marks, entries);
  store.write(entries, true).value();
  link::RangeSet ranges;
  for (uint64_t i = 0; i < kMax; ++i) ranges.add(2 * i, 2 * i + 1);
  std::string page(1, 1);
  ranges.encode(page);
  port::WriteBatch old;
  for (const auto& entry : entries.entries())
    if (entry.key.starts_with("d/p/")) old.put(entry.key, page);
  store.write(old, true).value();
  seen = open();
  const auto large = id(1 << 20, 1 << 21);
  take("s", BlockKind::lines, large);
  seen = open();
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, id(2 * kMax - 2, 2 * kMax - 1)), IsEmpty());
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, large), ElementsAre(Range{large.first, large.last}));
}

TEST_F(SeenTest, what_a_failed_group_marked_is_not_seen_and_nothing_else_is_taken_back) {
  take("s", BlockKind::lines, id(0, 100));
  take("s", BlockKind::lines, id(50, 150), false);
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, id(0, 200)), ElementsAre(Range{100, 200}));
  seen = open();
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, id(0, 200)), ElementsAre(Range{100, 200}));
}

TEST_F(SeenTest, a_failed_frame_takes_back_each_of_its_messages_and_no_other) {
  take_numbered(BlockKind::message, 4100, 4105);
  SeenEvents::Marks marks;
  for (uint64_t number = 4070; number < 4140; ++number) {  // over the edges of a page and of several slices
    const event::Block block = numbered(BlockKind::message, number);
    seen->mark("r/a", block.kind, block.id, marks, &block);
  }
  EXPECT_THAT(seen->unseen("r/a", BlockKind::message, id(4070, 4140)), IsEmpty());
  seen->undo(marks);
  EXPECT_THAT(seen->unseen("r/a", BlockKind::message, id(4070, 4140)),
              ElementsAre(Range{4070, 4100}, Range{4105, 4140}));
}

TEST_F(SeenTest, a_run_of_lines_over_the_edge_of_a_page_is_one_run) {
  const uint64_t edge = uint64_t{1} << 24;
  take("s", BlockKind::lines, id(edge - 10, edge + 10));
  EXPECT_EQ(stored(), 2u);
  seen = open();
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, id(edge - 20, edge + 30)),
              ElementsAre(Range{edge - 20, edge - 10}, Range{edge + 10, edge + 30}));
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, id(UINT64_MAX - 5, UINT64_MAX)),
              ElementsAre(Range{UINT64_MAX - 5, UINT64_MAX}));
}

// 60,000 files of a line each in one group, as an agent sends them after a day away.
TEST_F(SeenTest, a_page_costs_the_same_however_many_are_being_written) {
  SeenEvents::Marks marks;
  uint64_t stream = 0;
  const auto cost = [&](uint64_t pages) {
    const std::clock_t begun = std::clock();
    for (const uint64_t end = stream + pages; stream < end; ++stream) {
      EXPECT_EQ(seen->unseen("s", BlockKind::lines, id(0, 100, stream)).size(), 1u);
      seen->mark("s", BlockKind::lines, id(0, 100, stream), marks);
    }
    return std::clock() - begun + 1;
  };
  const std::clock_t few = cost(SeenEvents::kCachedMax);
  cost(40'000);
  EXPECT_LT(cost(SeenEvents::kCachedMax), 20 * few);
  port::WriteBatch entries;
  seen->put(marks, entries);
  seen->durable(marks);
  EXPECT_EQ(seen->cached(), SeenEvents::kCachedMax);
}

TEST_F(SeenTest, every_other_message_of_a_long_stream_costs_bounded_entries) {
  for (uint64_t n = 0; n < 3 * 4096; n += 2) take("s", BlockKind::message, id(n, n + 1));
  EXPECT_EQ(stored(), 3u * (1 + 4096 / 256)) << "each page and its parts";
  seen = open();
  EXPECT_EQ(seen->pages(), 3u);
  EXPECT_EQ(seen->unseen("s", BlockKind::message, id(0, 2 * 4096)).size(), size_t{2 * 2048});
  EXPECT_EQ(seen->unseen("s", BlockKind::message, id(2 * 4096, 3 * 4096)).size(), size_t{2048});
}

TEST_F(SeenTest, an_event_that_covers_many_pages_is_known_by_the_first_two) {
  take("s", BlockKind::lines, id(5, uint64_t{1} << 62));
  EXPECT_EQ(stored(), 2u);
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, id(5, uint64_t{1} << 62)), IsEmpty());
  EXPECT_THAT(seen->unseen("s", BlockKind::lines, id(5, uint64_t{1} << 62, 8)),
              ElementsAre(Range{5, uint64_t{1} << 62}));
}

TEST_F(SeenTest, the_last_two_generations_are_known_and_older_ones_are_removed) {
  seen = open(100);
  for (uint64_t stream = 0; stream < 250; ++stream) take("s", BlockKind::message, id(1, 2, stream));
  EXPECT_EQ(seen->ended_early(), 2u);
  for (int i = 0; i < 20; ++i) loop.advance(1s);
  EXPECT_EQ(stored(), 150u);
  seen = open(100);
  EXPECT_THAT(seen->unseen("s", BlockKind::message, id(1, 2, 10)), ElementsAre(Range{1, 2}));
  for (uint64_t stream = 100; stream < 250; ++stream)
    EXPECT_THAT(seen->unseen("s", BlockKind::message, id(1, 2, stream)), IsEmpty()) << stream;
  take("s", BlockKind::message, id(2, 3, 110));  // brings its page into the generation of now, whole
  for (uint64_t stream = 300; stream < 349; ++stream) take("s", BlockKind::message, id(1, 2, stream));
  take("s", BlockKind::message, id(1, 2, 400));
  EXPECT_THAT(seen->unseen("s", BlockKind::message, id(1, 3, 110)), IsEmpty());
}

TEST_F(SeenTest, an_early_end_is_told_for_seven_days_with_how_much_is_remembered) {
  seen = open(10);
  EXPECT_EQ(seen->short_memory(), std::nullopt);
  take("s", BlockKind::message, id(1, 2));
  loop.advance(5h);
  for (uint64_t stream = 1; stream < 12; ++stream) take("s", BlockKind::message, id(1, 2, stream));
  loop.advance(2h);
  const auto kept = seen->short_memory();
  ASSERT_TRUE(kept);
  EXPECT_EQ(*kept / 1h, 7) << "from the beginning of the generation before";
  take("s", BlockKind::message, id(1, 2, 50));
  seen = open(10);
  EXPECT_EQ(seen->ended_early(), 1u) << "also after a restart";
  EXPECT_EQ(*seen->short_memory() / 1h, 7);
  loop.advance(SeenEvents::kKeepFor);
  EXPECT_EQ(seen->short_memory(), std::nullopt);
  EXPECT_EQ(seen->ended_early(), 1u);
}

TEST_F(SeenTest, a_generation_ends_by_its_age) {
  take("s", BlockKind::message, id(1, 2));
  loop.advance(SeenEvents::kKeepFor + 1h);
  take("s", BlockKind::message, id(1, 2, 8));
  EXPECT_THAT(seen->unseen("s", BlockKind::message, id(1, 2)), IsEmpty());
  loop.advance(SeenEvents::kKeepFor + 1h);
  take("s", BlockKind::message, id(1, 2, 9));
  for (int i = 0; i < 10; ++i) loop.advance(1s);
  seen = open();
  EXPECT_THAT(seen->unseen("s", BlockKind::message, id(1, 2)), ElementsAre(Range{1, 2}));
  EXPECT_EQ(seen->ended_early(), 0u);
}

TEST_F(SeenTest, a_damaged_page_has_seen_nothing_and_a_newer_store_is_refused) {
  take("s", BlockKind::message, id(1, 2));
  std::string key;
  store
      .scan("d/p/",
            [&](ByteView k, ByteView) {
              key = k;
              return false;
            })
      .value();
  const std::string whole = store.get(key).value().value();
  for (size_t cut = 0; cut < whole.size(); ++cut) {
    port::WriteBatch damage;
    damage.put(key, whole.substr(0, cut));
    store.write(damage, true).value();
    seen = open();
    EXPECT_THAT(seen->unseen("s", BlockKind::message, id(1, 2)), ElementsAre(Range{1, 2}));
  }
  port::WriteBatch newer;
  newer.put("d/state", "\x02\x01\x01");
  store.write(newer, true).value();
  SeenEvents other(loop, store, committer);
  EXPECT_EQ(other.load().error().code.name(), "relay.seen_newer");
}

// --- events that are not sent back to a node

namespace {

event::NodeMark node_named(const std::string& name) {
  return event::NodeMark(Random(crc32c(name)).node_id(), name);
}

port::Batch batch_of(const std::vector<std::vector<std::string>>& hops) {
  port::Batch batch{StreamId{1}, 10, 10, 0, {}};
  std::string packed;
  for (const auto& list : hops) {
    event::Block b;
    b.kind = BlockKind::message;
    b.category = "c";
    b.id = {kOrigin, StreamId{2}, batch.last, batch.last + 1};
    b.events = 1;
    b.topic = "t";
    b.hops = {"site"};
    for (const std::string& name : list) event::add_node(b, node_named(name)).value();
    put_varint(packed, 1);
    put_sized(packed, event::encode(b));
    ++batch.last;
    ++batch.events;
  }
  batch.packed = Slice(std::move(packed));
  return batch;
}

}  // namespace

TEST(LoopStop, what_passed_a_receiver_becomes_one_gap_a_run) {
  uint64_t looped = 0;
  const port::Batch from = batch_of({{"a"}, {"b", "a"}, {}, {"b"}, {"a"}});
  const port::Batch to = without_loops(from, {node_named("a"), node_named("c")}, looped);
  EXPECT_EQ(looped, 3u);
  EXPECT_EQ(to.events, 5u);
  std::vector<std::string> seen;
  ASSERT_TRUE(for_each_block(to.packed, to.first, to.last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
    const event::Block b = event::decode(encoded).value();
    seen.push_back(std::to_string(first) + "-" + std::to_string(last) + (b.gap ? " " + b.topic : "") + " " +
                   std::to_string(b.events));
  }));
  EXPECT_THAT(seen, ElementsAre("10-12 been there 2", "12-13 1", "13-14 1", "14-15 been there 1"));
}

TEST(LoopStop, a_batch_that_passed_no_receiver_is_left_as_it_is) {
  uint64_t looped = 0;
  const port::Batch from = batch_of({{"a"}, {}});
  for (const auto& nodes : {std::vector<event::NodeMark>{}, {node_named("b")}, {node_named("site")}})
    EXPECT_EQ(without_loops(from, nodes, looped).packed.data(), from.packed.data());
  EXPECT_EQ(looped, 0u);
}

TEST_F(SeenTest, every_second_line_costs_the_same_however_many_came_before) {
  size_t most = 0;
  for (uint64_t at = 0; at < 400'000; at += 200) {
    SeenEvents::Marks marks;
    port::WriteBatch entries;
    seen->mark("s", BlockKind::lines, id(at, at + 100), marks);
    seen->put(marks, entries);
    size_t bytes = 0;
    for (const auto& entry : entries.entries()) bytes += entry.value->size();
    most = std::max(most, bytes);
    store.write(entries, true).value();
    seen->durable(marks);
    loop.advance(1s);
  }
  EXPECT_LT(most, 500U);
  EXPECT_LE(seen->cached(), 3U);
  seen = open();
  EXPECT_EQ(seen->pages(), 1U);
  EXPECT_EQ(seen->unseen("s", BlockKind::lines, id(0, 400'000)).size(), 2000U);
}

TEST_F(SeenTest, pages_with_parts_agree_with_one_set) {
  Random random(9);
  link::RangeSet model;
  for (int step = 0; step < 2000; ++step) {
    const uint64_t first = random.below(12'000), last = first + 1 + random.below(step % 100 == 0 ? 600 : 3);
    ASSERT_EQ(seen->unseen("s", BlockKind::message, id(first, last)), model.missing(first, last)) << step;
    const bool succeeds = random.chance(0.8);
    take("s", BlockKind::message, id(first, last), succeeds);
    if (succeeds) model.add(first, last);
    if (step % 300 == 0) seen = open();
    if (step == 1000) loop.advance(SeenEvents::kKeepFor + 1h);
  }
}

}  // namespace ph::relay

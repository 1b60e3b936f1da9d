// Retention and quotas of the files sink.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/chunk/reserve_rule.h"
#include "support/sink_fixture.h"

namespace ph::chunk {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using testing::ElementsAre;

Removed expired(const FilesSink& sink) {
  return {sink.stats().expired_chunks, sink.stats().expired_bytes};
}

Removed over_max(const FilesSink& sink) {
  return {sink.stats().over_max_chunks, sink.stats().over_max_bytes};
}

class Watched : public testing::Test {
 protected:
  void use(CategoryOptions category) {
    f.options.categories = {std::move(category)};
    f.restart();
  }
  /// A closed chunk of that many bytes; the files' clock is the wall's.
  void write_chunk(const std::string& category, size_t bytes) {
    stamp();
    ASSERT_EQ(f.write(category, std::string(bytes - 1, 'x') + "\n"), "ok");
    f.advance(5s);
  }
  void stamp() {
    f.files.clock_ns =
        std::chrono::duration_cast<std::chrono::nanoseconds>(f.loop->wall_now().time_since_epoch()).count();
  }
  /// Waits for a round of scans and its removals.
  void look() {
    for (int i = 0; i < 15; ++i) f.advance(1s);
  }
  std::vector<int> closed(const std::string& category) {
    std::vector<int> out;
    for (int n = 1; n < 100; ++n)
      if (f.files.exists("/srv/events/" + category + "/" +
                         to_file_name(category, {20260713, static_cast<uint32_t>(n)})) &&
          to_file_name(category, {20260713, static_cast<uint32_t>(n)}) < f.link(category))
        out.push_back(n);
    return out;
  }
  SinkFixture f;
};

TEST_F(Watched, old_chunks_go_and_the_open_one_stays) {
  use({.retain_age = hours(1)});
  write_chunk("c", 100);
  f.advance(minutes(30));
  write_chunk("c", 50);
  stamp();
  f.write("c", "open\n");
  look();
  EXPECT_THAT(closed("c"), ElementsAre(1, 2, 3)) << "the waiting chunk was closed by its interval";
  f.advance(minutes(30));
  look();
  EXPECT_THAT(closed("c"), ElementsAre(2, 3));
  EXPECT_EQ(expired(*f.sink), (Removed{1, 100}));
  f.advance(hours(10));
  look();
  EXPECT_THAT(closed("c"), ElementsAre());
  EXPECT_TRUE(f.files.exists("/srv/events/c/" + f.link("c"))) << "the one that the link names";
  EXPECT_EQ(expired(*f.sink), (Removed{3, 155}));
  EXPECT_EQ(over_max(*f.sink), Removed{});
  stamp();
  f.write("c", "more\n");  // counted in the store with the next group at the latest
  f.restart();
  EXPECT_EQ(expired(*f.sink), (Removed{3, 155}));
}

TEST_F(Watched, a_clock_that_jumps_ahead_removes_nothing) {
  use({.retain_age = hours(1)});
  write_chunk("c", 100);
  look();
  f.wall(1'783'936'800'000 + 10ll * 365 * 86'400'000);
  look();
  EXPECT_THAT(closed("c"), ElementsAre(1));
  f.advance(hours(1));
  look();
  EXPECT_THAT(closed("c"), ElementsAre()) << "an hour is an hour by any clock";
}

TEST_F(Watched, the_oldest_go_when_a_category_has_too_much) {
  use({.retain_size = Bytes{250}});
  for (int i = 0; i < 4; ++i) write_chunk("c", 100);
  write_chunk("d", 200);
  look();
  EXPECT_THAT(closed("c"), ElementsAre(3, 4));
  EXPECT_THAT(closed("d"), ElementsAre(1)) << "each category by itself";
  EXPECT_EQ(over_max(*f.sink), (Removed{2, 200}));
}

TEST_F(Watched, the_oldest_of_all_categories_go_when_there_is_too_much) {
  f.options.retain_size = Bytes{350};
  f.restart();
  write_chunk("a", 100);
  write_chunk("b", 100);
  write_chunk("a", 100);
  write_chunk("b", 100);
  write_chunk("b", 100);
  look();
  EXPECT_THAT(closed("a"), ElementsAre(2));
  EXPECT_THAT(closed("b"), ElementsAre(2, 3));
  EXPECT_EQ(over_max(*f.sink), (Removed{2, 200}));
}

TEST_F(Watched, much_is_removed_in_steps_oldest_first) {
  f.options.retain_size = Bytes{1000};
  f.restart();
  for (int i = 0; i < 60; ++i) write_chunk("a", 100);
  write_chunk("b", 100);
  for (int i = 0; i < 5; ++i) look();
  EXPECT_THAT(closed("a"), ElementsAre(52, 53, 54, 55, 56, 57, 58, 59, 60));
  EXPECT_THAT(closed("b"), ElementsAre(1));
}

TEST_F(Watched, nothing_is_removed_without_a_rule) {
  for (int i = 0; i < 5; ++i) write_chunk("c", 100);
  f.advance(hours(1000));
  look();
  EXPECT_EQ(closed("c").size(), 5u);
  EXPECT_EQ(f.sink->stats().stored_bytes, 0u) << "nobody looks";
  EXPECT_FALSE(f.loop->has_timers());
}

TEST_F(Watched, a_category_over_its_quota_waits_until_its_consumer_came) {
  use({.match = {"c"}, .quota = Bytes{150}});
  write_chunk("c", 100);
  EXPECT_EQ(f.sink->block_reason("c"), "");
  write_chunk("c", 100);
  EXPECT_EQ(f.sink->block_reason("c"), "quota exceeded");
  EXPECT_EQ(f.sink->block_reason("d"), "");
  EXPECT_EQ(f.sink->refuses("c"), "");
  look();
  EXPECT_EQ(f.sink->block_reason("c"), "quota exceeded");
  ASSERT_EQ(f.sink->blocked_categories().size(), 1u);
  EXPECT_EQ(f.sink->blocked_categories()[0].code, "quota_used_up");
  EXPECT_EQ(f.sink->blocked_categories()[0].path, "/srv/events/c");
  f.consume("c");
  for (int i = 0; i < 3; ++i) f.advance(1s);
  EXPECT_EQ(f.sink->block_reason("c"), "");
  EXPECT_TRUE(f.sink->blocked_categories().empty());
}

TEST_F(Watched, a_quota_counts_what_is_on_its_way) {
  use({.match = {"c"}, .quota = Bytes{100}});
  auto line = lines_block("c", std::string(99, 'x') + "\n");
  f.sink->append(line);
  EXPECT_EQ(f.sink->block_reason("c"), "quota exceeded") << "before it is durable";
  f.files.capacity = f.files.used();
  f.loop->run_posted();
  EXPECT_EQ(f.sink->block_reason("c"), "") << "its group failed";
}

TEST_F(Watched, a_quota_counts_what_was_there_before_the_start) {
  write_chunk("c", 100);
  use({.mode = FileMode::chunks, .quota = Bytes{50}});
  look();
  EXPECT_EQ(f.sink->block_reason("c"), "quota exceeded");
}

TEST_F(Watched, a_quota_of_all_files_counts_plain_logs_too) {
  f.options.categories = {{.match = {"p*"}, .mode = FileMode::plain}};
  f.options.quota = Bytes{150};
  f.restart();
  write_chunk("c", 100);
  write_chunk("p", 100);
  look();
  for (const char* category : {"c", "p", "fresh"})
    EXPECT_EQ(f.sink->block_reason(category), "quota of all received files exceeded");
  EXPECT_EQ(f.sink->blocked_categories().size(), 1u);
  f.consume("c");
  look();
  EXPECT_EQ(f.sink->block_reason("c"), "");
}

TEST_F(Watched, what_is_over_a_quota_is_refused_and_counted_where_that_is_asked_for) {
  f.options.on_quota = OnQuota::dead_letter;
  use({.match = {"c"}, .quota = Bytes{50}});
  write_chunk("c", 100);
  look();
  EXPECT_EQ(f.sink->block_reason("c"), "");
  EXPECT_EQ(f.sink->refuses("c"), "quota exceeded");
  EXPECT_EQ(f.sink->refuses("d"), "");
  EXPECT_EQ(f.sink->stats().over_quota, 1u);
  EXPECT_EQ(f.sink->stats().rejected, 1u);
  f.consume("c");
  look();
  EXPECT_EQ(f.sink->refuses("c"), "");
  f.write("d", "x\n");
  f.write("d", "x\n");
  f.restart();
  EXPECT_EQ(f.sink->stats().over_quota, 1u);
}

TEST_F(Watched, looks_go_on_while_every_group_fails) {
  use({.retain_size = Bytes{100}});
  for (int i = 0; i < 4; ++i) write_chunk("c", 100);
  look();
  for (int i = 0; i < 4; ++i) write_chunk("c", 100);
  f.files.capacity = f.files.used();
  for (int i = 0; i < 40; ++i) {
    f.write("d", "does not fit\n");
    f.advance(1s);
  }
  EXPECT_LE(closed("c").size(), 2u);
}

TEST_F(Watched, work_does_not_grow_with_the_number_of_chunks) {
  for (uint32_t n = 1; n <= 5000; ++n) f.files.append("/srv/events/c/" + to_file_name("c", {20260712, n}), "x\n");
  write_chunk("c", 2);
  size_t examined = 0;
  std::map<uint64_t, size_t> by_group;
  f.files.fault = [&](test::FileOp op, const std::string&) {
    examined += op == test::FileOp::list ? 5000 : 1;
    ++by_group[f.committer->groups()];
    return std::nullopt;
  };
  use({.retain_size = Bytes{1 << 30}});
  look();
  EXPECT_EQ(f.sink->stats().stored_chunks, 5001U);
  for (const auto& [group, count] : by_group) EXPECT_LT(count, 1100U) << group;
  examined = 0;
  for (int i = 0; i < 10; ++i) write_chunk("c", 2);
  look();
  EXPECT_EQ(f.sink->stats().stored_chunks, 5011U);
  EXPECT_LT(examined, 600U);
  f.files.fault = nullptr;
}

TEST_F(Watched, a_size_limit_also_keeps_inodes_free_but_not_at_the_cost_of_all_chunks) {
  f.files.inodes = 160;
  f.disk_reserve = 1;
  use({.match = {"c"}, .retain_size = Bytes{1 << 30}});
  write_chunk("unlimited", 2);
  for (int i = 0; i < 80; ++i) write_chunk("c", 2);
  look();
  EXPECT_EQ(f.files.space("/")->inodes_available, 96U);
  EXPECT_EQ(closed("c").back(), 80);
  for (int i = 0; i < 100; ++i) f.files.append("/other/" + std::to_string(i), "");
  look();
  EXPECT_EQ(closed("c").size(), 16U);
  EXPECT_EQ(over_max(*f.sink).chunks, 64U);
  EXPECT_EQ(f.sink->stats().deleted_for_space, 64U);
  EXPECT_THAT(closed("unlimited"), ElementsAre(1));
}

/// 60 chunks of 1,000 bytes, alternately in "a" and "b", beside one without a limit. With a reserve of 8,000 bytes,
/// events need 10,000 free ones, and retention keeps 20,000 free.
class NearTheReserve : public Watched {
 protected:
  void SetUp() override {
    f.disk_reserve = 8000;
    f.options.data_level = [this] { return level; };
    use({.match = {"a", "b"}, .retain_size = Bytes{1 << 30}});
    write_chunk("unlimited", 1000);
    for (int i = 0; i < 60; ++i) write_chunk(i % 2 == 0 ? "a" : "b", 1000);
    look();
  }
  void leave_free(uint64_t bytes) { f.files.capacity = f.files.used() + bytes; }
  size_t left() { return closed("a").size() + closed("b").size(); }

  DataLevel level = kCurrentLevel;
};

TEST_F(NearTheReserve, the_oldest_chunks_of_limited_categories_make_room) {
  leave_free(20'000);
  look();
  EXPECT_EQ(left(), 60U);
  leave_free(5000);
  look();
  EXPECT_EQ(closed("a").front(), 9);
  EXPECT_EQ(closed("b").front(), 8);
  EXPECT_THAT(closed("unlimited"), ElementsAre(1));
  EXPECT_EQ(f.sink->stats().deleted_for_space, 15U);
  EXPECT_TRUE(f.sink->room());
}

TEST_F(NearTheReserve, a_fast_sender_does_not_wait_for_the_timer) {
  leave_free(20'000);
  look();
  for (int i = 0; i < 30; ++i) {
    ASSERT_EQ(f.write("a", std::string(999, 'x') + "\n"), "ok") << i;
    f.advance(1ms);
  }
  EXPECT_GE(f.files.space("/")->available, 16'000U);
}

TEST_F(NearTheReserve, a_named_consumer_keeps_its_chunks) {
  ASSERT_TRUE(f.consumers->open({"a", "billing", ""}, [] {}));
  leave_free(5000);
  look();
  EXPECT_EQ(closed("a").size(), 30U);
  EXPECT_LT(closed("b").size(), 30U);
}

TEST_F(NearTheReserve, an_upgraded_node_deletes_what_it_has_previewed_and_only_after_finalizing) {
  level = DataLevel::earlier;
  leave_free(5000);
  f.restart();
  EXPECT_TRUE(f.sink->reserve_preview().counting);
  look();
  const ReservePreview preview = f.sink->reserve_preview();
  EXPECT_FALSE(preview.counting || preview.partial);
  EXPECT_EQ(preview.categories, (std::map<std::string, Usage>{{"a", {8, 8000, 8000}}, {"b", {7, 7000, 7000}}}));
  EXPECT_EQ(left(), 60U);
  level = kCurrentLevel;
  look();
  EXPECT_EQ(closed("a").size(), 22U);
  EXPECT_EQ(closed("b").size(), 23U);
  EXPECT_TRUE(f.sink->reserve_preview().categories.empty());
}

TEST_F(NearTheReserve, other_files_do_not_cost_all_chunks) {
  const auto blocks_to_free = [this](uint64_t available, uint64_t removable) {
    const port::DiskSpace space{.total = 1'000'000, .available = available};
    return excess_at_reserve(*f.reserve, space, {.chunks = 1, .disk = removable}, kCurrentLevel).disk;
  };
  EXPECT_EQ(blocks_to_free(0, 100'000), 20'000U);
  EXPECT_EQ(blocks_to_free(10'000, 4000), 2000U) << "chunks keep half of the room";
  EXPECT_EQ(blocks_to_free(15'000, 4000), 0U);
  EXPECT_EQ(blocks_to_free(1000, 9000), 0U) << "their deletion would let no event in";
}

}  // namespace
}  // namespace ph::chunk

// Repacked chunks, with the real sink and reader.
#include <gtest/gtest.h>

#include "store/chunk/chunk_reader.h"
#include "support/sink_fixture.h"

namespace ph::chunk {
namespace {

class RepackerTest : public testing::TestWithParam<Compression> {
 protected:
  RepackerTest() { use(f); }
  static void use(SinkFixture& node, bool defers_syncs = true) {
    node.options.categories = {{.compress = GetParam()}};
    node.defers_syncs = defers_syncs;
    node.restart();
  }
  /// Writes each line in a group of its own.
  static std::string trickle(SinkFixture& node, size_t count, size_t padding = 0) {
    std::string all;
    for (size_t n = 0; n < count; ++n) {
      const std::string line = R"({"sensor":"hall/boiler","unit":"celsius","quality":"good","value":)" +
                               std::to_string(node.batches()) + std::string(padding, ' ') + "}\n";
      EXPECT_EQ(node.write("c", line), "ok");
      all += line;
    }
    return all;
  }
  CategoryPlace place() { return {f.files, f.store, f.options.dir, "c"}; }
  LineBatch read(Position after, size_t bytes) { return ChunkReader(place(), {.after = after}).next(bytes).value(); }
  static std::string path() { return "/srv/events/c/" + to_file_name("c", {20260713, 1}, GetParam()); }

  SinkFixture f;
};

TEST_P(RepackerTest, a_closed_chunk_is_small_and_keeps_its_time) {
  const std::string lines = trickle(f, 50);
  EXPECT_GT(f.files.content(path()).size(), lines.size());
  const int64_t written = f.files.inode(path())->modified_ns;
  f.advance(6s);
  EXPECT_LT(f.files.content(path()).size(), lines.size() / 10);
  EXPECT_EQ(f.files.inode(path())->modified_ns, written);
  f.restart();
  EXPECT_EQ(f.sink->stats().shortened_chunks, 0U);
  EXPECT_EQ(f.consume("c"), lines);
}

TEST_P(RepackerTest, each_position_stays_valid_over_several_sections) {
  const std::string lines = trickle(f, 100, 6000);
  std::vector<LineBatch> before{{}};
  while (!before.back().at_end) before.push_back(read(before.back().end, 1));
  ChunkReader running(place(), {});
  const std::string begun = running.next(1)->lines;
  const std::string later = trickle(f, 1);
  f.advance(6s);
  ASSERT_EQ(f.sink->stats().repacked_chunks, 1U);
  for (size_t i = 1; i < before.size(); ++i) {
    const LineBatch now = read(before[i - 1].end, 1);
    ASSERT_EQ(now.lines, before[i].lines);
    ASSERT_EQ(now.end, before[i].end);
  }
  EXPECT_EQ(read(before.back().end, 1).lines, later);
  EXPECT_TRUE(begun + running.next(1 << 20)->lines == lines);
}

TEST_P(RepackerTest, retention_keeps_the_chunk_until_its_last_line_is_confirmed) {
  f.options.retain_size = Bytes{1};
  f.restart();
  trickle(f, 50);
  f.consumers->confirm({"c", "slow", ""}, read({}, 1 << 20).end, [] {}).value();
  trickle(f, 1);
  for (int i = 0; i < 30; ++i) f.advance(1s);
  ASSERT_TRUE(f.files.exists(path()));
  f.consumers->confirm({"c", "slow", ""}, read({}, 1 << 20).end, [] {}).value();
  for (int i = 0; i < 30; ++i) f.advance(1s);
  EXPECT_FALSE(f.files.exists(path()));
  EXPECT_EQ(f.consumers->find("c", "slow")->missed_bytes, 0U);
}

TEST_P(RepackerTest, a_crash_at_any_step_keeps_lines_and_positions_and_changes_no_closed_chunk) {
  constexpr uint64_t kSteps = 25;
  size_t completed = 0;
  for (uint64_t seed = 0; seed < 16 * kSteps; ++seed) {
    SCOPED_TRACE(seed);
    SinkFixture node(seed + 1);
    use(node, seed >= 4 * kSteps);
    const CategoryPlace at{node.files, node.store, node.options.dir, "c"};
    const std::string lines = trickle(node, 5);
    const LineBatch begun = ChunkReader(at, {}).next(lines.size() / 2).value();
    node.crash_after(1 + seed % kSteps);
    try {
      node.advance(6s);
      completed += node.sink->stats().repacked_chunks;
      EXPECT_TRUE(node.store.durable_values(port::kTransientKeys).empty());
    } catch (const test::SimulatedCrash&) {
    }
    node.no_crash();
    if (seed % 2 == 0) {  // only the process ends at first
      node.restart();
      node.advance(6s);
    }
    const bool closed = !path().ends_with(node.link("c"));
    const std::string seen = node.files.content(path());
    node.cut_power();
    ASSERT_TRUE(node.start()) << node.start_error;
    node.advance(6s);
    EXPECT_TRUE(!closed || node.files.content(path()) == seen);
    EXPECT_EQ(begun.lines + ChunkReader(at, {.after = begun.end}).next(1 << 20)->lines, lines);
    EXPECT_EQ(node.consume("c"), lines);
    EXPECT_FALSE(node.files.exists("/srv/events/c/c_repack"));
  }
  EXPECT_GT(completed, 0U) << "the crashes do not reach the last step";
}

TEST_P(RepackerTest, a_position_in_lines_that_a_power_cut_took_is_no_damage) {
  size_t taken = 0;
  for (int round = 0; round < 10; ++round) {
    trickle(f, 3);
    f.sink->append(lines_block("c", "unacknowledged\n"));
    f.committer->request({f.sink.get()}, {}, [](const Result<>&) {}, commit::Sync::later);
    f.advance(20ms);
    const LineBatch before = read({}, 1 << 20);
    f.cut_power();
    ASSERT_TRUE(f.start()) << f.start_error;
    f.advance(20ms);
    taken += before.lines.size() - read({}, 1 << 20).lines.size();
    const std::string later = trickle(f, 2);
    const LineBatch after = read(before.end, 1 << 20);
    EXPECT_EQ(after.lines, later);
    EXPECT_TRUE(after.damaged.empty());
  }
  EXPECT_GT(taken, 0U);
}

TEST_P(RepackerTest, a_full_disk_leaves_the_chunk_as_it_was_written) {
  const std::string lines = trickle(f, 10);
  f.files.capacity = f.files.used() + 10;
  f.advance(6s);
  EXPECT_FALSE(f.files.exists("/srv/events/c/c_repack"));
  EXPECT_EQ(f.consume("c"), lines);
}

TEST_P(RepackerTest, a_flipped_bit_is_reported_or_harmless) {
  const std::string lines = trickle(f, 10);
  const LineBatch half = read({}, lines.size() / 2);
  f.advance(6s);
  for (char& byte : f.files.inode(path())->bytes) {
    byte ^= 4;
    const LineBatch all = read({}, 1 << 20), rest = read(half.end, 1 << 20);
    EXPECT_TRUE(all.lines == lines || !all.damaged.empty());
    EXPECT_TRUE(half.lines + rest.lines == lines || !rest.damaged.empty());
    byte ^= 4;
  }
}

INSTANTIATE_TEST_SUITE_P(Compressions, RepackerTest, testing::Values(Compression::gzip, Compression::zstd));

}  // namespace
}  // namespace ph::chunk

// The reader beside the real sink.
#include "store/chunk/chunk_reader.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/chunk/history.h"
#include "support/sink_fixture.h"

namespace ph::chunk {
namespace {

class ChunkReaderTest : public testing::TestWithParam<Compression> {
 protected:
  ChunkReaderTest() { use(f); }

  void use(SinkFixture& fixture) const {
    fixture.options.categories = {{.chunk_max = Bytes{200'000}, .compress = GetParam()}};
    fixture.restart();
  }
  static CategoryPlace place_in(SinkFixture& fixture) {
    return {fixture.files, fixture.store, fixture.options.dir, "c"};
  }
  static LineBatch read_to_end(ChunkReader& reader) {
    LineBatch all;
    while (!all.at_end) {
      const LineBatch batch = reader.next(4096).value();
      all.lines += batch.lines;
      all.damaged.insert(all.damaged.end(), batch.damaged.begin(), batch.damaged.end());
      if (batch.gap) all.gap = batch.gap;
      all.end = batch.end;
      all.at_end = batch.at_end;
    }
    return all;
  }
  LineBatch read(const ReadRange& range = {}) {
    ChunkReader reader(place_in(f), range);
    return read_to_end(reader);
  }
  std::string path_of(uint32_t counter) const {
    return "/srv/events/c/" + to_file_name("c", {20260713, counter}, GetParam());
  }
  /// Writes a chunk at the present time, and waits until it is closed.
  void write_closed(const std::string& lines) {
    f.files.clock_ns = std::chrono::nanoseconds(f.loop->wall_now().time_since_epoch()).count();
    ASSERT_EQ(f.write("c", lines), "ok");
    f.advance(6s);
  }

  SinkFixture f;
};

std::string random_lines(Random& random, size_t count, size_t size_max) {
  std::string out;
  for (size_t i = 0; i < count; ++i) {
    for (size_t n = random.next() % size_max; n > 0; --n) out += static_cast<char>('a' + random.next() % 4);
    out += '\n';
  }
  return out;
}

TEST_P(ChunkReaderTest, a_new_reader_continues_at_each_position) {
  Random random(3);
  std::string written;
  for (size_t group = 0; group < 12; ++group) {
    const std::string lines = random_lines(random, group % 4 == 0 ? 900 : 3, group == 5 ? 150'000 : 300);
    ASSERT_EQ(f.write("c", lines), "ok");
    written += lines;
    if (group % 5 == 4) f.advance(24h);
  }
  EXPECT_TRUE(read().lines == written);
  std::string got;
  size_t batches = 0;
  for (LineBatch batch; !batch.at_end; ++batches) {
    const Position before = batch.end;
    batch = ChunkReader(place_in(f), {.after = before}).next(4096).value();
    ASSERT_GT(batch.end, before);
    ASSERT_TRUE(batch.lines.empty() || batch.lines.ends_with('\n'));
    EXPECT_EQ(batch.events, count_newlines(batch.lines));
    got += batch.lines;
  }
  EXPECT_TRUE(got == written);
  EXPECT_GT(batches, 10u);
}

TEST_P(ChunkReaderTest, a_follower_gets_the_open_chunk_up_to_its_committed_size) {
  ChunkReader follower(place_in(f), {.follow = true}), once(place_in(f), {});
  EXPECT_EQ(read_to_end(follower).lines, "") << "the category has no directory yet";
  ASSERT_EQ(f.write("c", "a\n"), "ok");
  EXPECT_EQ(read_to_end(follower).lines, "a\n");
  EXPECT_EQ(read_to_end(once).lines, "a\n");
  f.store.fail_writes = true;
  ASSERT_EQ(f.write("c", "b\n"), "waiting");
  EXPECT_EQ(read_to_end(follower).lines, "") << "the file has the line, but a crash would remove it";
  f.store.fail_writes = false;
  f.advance(2s);
  EXPECT_EQ(read_to_end(follower).lines, "b\n");
  EXPECT_EQ(read_to_end(once).lines, "") << "a range without follow has ended";
}

TEST_P(ChunkReaderTest, a_consumer_gets_each_committed_line_once_over_power_cuts) {
  for (uint64_t seed = 1; seed <= 60; ++seed) {
    SinkFixture node(seed);
    use(node);
    Random random(seed);
    std::string committed, got, text;
    Position position;
    const auto consume = [&] {
      ChunkReader reader(place_in(node), {.after = position});
      const LineBatch all = read_to_end(reader);
      EXPECT_THAT(all.damaged, testing::IsEmpty());
      EXPECT_FALSE(all.gap);
      const History history(node.store, {}, "c");
      EXPECT_TRUE(text.empty() || history.read(text, CommittedChunks::open(place_in(node)).value())) << text;
      text = history.write(all.end).value();
      got += all.lines;
      position = all.end;
    };
    for (int life = 0; life < 4; ++life) {
      node.crash_after(1 + random.next() % 25);
      std::vector<std::string> groups;
      const size_t first = node.batches();
      try {
        while (groups.size() < 5) {
          node.write("c", groups.emplace_back(random_lines(random, 3, 40)));
          node.advance(std::chrono::seconds(random.next() % 7));
        }
      } catch (const test::SimulatedCrash&) {
      }
      node.cut_power();
      node.no_crash();
      for (size_t i = 0; i < groups.size(); ++i)
        if (node.is_stored(first + i)) committed += groups[i];
      consume();  // before the recovery
      ASSERT_TRUE(node.start());
      consume();
      ASSERT_EQ(got, committed) << "seed " << seed;
    }
  }
}

TEST_P(ChunkReaderTest, times_select_the_chunks_that_can_have_such_lines) {
  std::vector<WallTime> times;
  for (const char* line : {"a\n", "b\n", "c\n"}) {
    times.push_back(f.loop->wall_now());
    write_closed(line);
    f.advance(1min);
  }
  const auto between = [&](WallTime since, WallTime until) {
    return read({.since = since, .until = until, .chunk_interval = 5s}).lines;
  };
  EXPECT_EQ(between(times[1], times[1]), "b\n");
  EXPECT_EQ(between(times[0] + 1ms, times[2] - 6s), "b\n");
  EXPECT_EQ(between(times[0], times[2] - 1ms), "a\nb\n");
  EXPECT_EQ(between(times[0], times[2]), "a\nb\nc\n");
  EXPECT_EQ(between(times[2] + 1ms, times[2] + 1h), "");
}

TEST_P(ChunkReaderTest, a_read_since_a_time_does_not_examine_earlier_days) {
  for (int day = 0; day < 5; ++day) {
    f.loop->set_wall(f.loop->wall_now() + 24h);
    for (int n = 0; n < 3; ++n) write_closed(std::to_string(day) + "\n");
  }
  f.files.fault = [](test::FileOp, const std::string& path) {
    EXPECT_THAT(path, testing::Not(testing::ContainsRegex("2026-07-1[456]")));
    return std::nullopt;
  };
  EXPECT_EQ(read({.since = f.loop->wall_now() - 24h - 25s}).lines, "3\n4\n4\n4\n");
}

TEST_P(ChunkReaderTest, deleted_chunks_and_symbolic_links_are_passed_over) {
  for (const char* line : {"a\n", "b\n", "c\n", "d\n"}) write_closed(line);
  f.files.unlink(path_of(2)).value();
  f.files.unlink(path_of(3)).value();
  f.files.replace_symlink(path_of(1), path_of(3)).value();
  EXPECT_EQ(read().lines, "a\nd\n");
}

TEST_P(ChunkReaderTest, a_chunk_without_its_end_does_not_stop_the_reader) {
  for (const char* lines : {"a\n", "b\n", "c\n"}) write_closed(lines);
  f.files.inode(path_of(2))->bytes.pop_back();
  const LineBatch all = read();
  EXPECT_THAT(all.lines, testing::AnyOf("a\nb\nc\n", "a\nc\n"));
  EXPECT_EQ(all.damaged.size(), GetParam() == Compression::none ? 0u : 1u);
}

TEST_P(ChunkReaderTest, a_failed_read_is_an_error_and_no_damage) {
  write_closed("a\n");
  f.files.fault = [](test::FileOp op, const std::string& path) {
    return op == test::FileOp::read ? std::optional(Error{port::file_errors::failed, path}) : std::nullopt;
  };
  EXPECT_EQ(ChunkReader(place_in(f), {}).next(4096).error().code, port::file_errors::failed);
  f.files.fault = nullptr;
  EXPECT_EQ(read().lines, "a\n");
}

TEST_P(ChunkReaderTest, a_clock_that_was_ahead_does_not_end_a_range) {
  const WallTime first = f.loop->wall_now();
  write_closed("a\n");
  f.loop->set_wall(first + 5h);
  write_closed("ahead\n");
  f.loop->set_wall(first + 1min);
  write_closed("b\n");
  const LineBatch all = read({.since = first, .until = first + 1h});
  EXPECT_EQ(all.lines, "a\nb\n");
  EXPECT_FALSE(all.gap);
}

TEST_P(ChunkReaderTest, a_gap_is_reported_exactly_if_lines_behind_the_position_are_deleted) {
  constexpr uint32_t kChunks = 4;
  for (uint32_t deleted = 0; deleted < 1U << kChunks; ++deleted) {
    SinkFixture node;
    use(node);
    std::vector<Position> ends;  // two in each chunk
    for (uint32_t n = 1; n <= 2 * kChunks; ++n) {
      ASSERT_EQ(node.write("c", "a\n"), "ok");
      ends.push_back(CommittedChunks::open(place_in(node))->end());
      if (n % 2 == 0) node.advance(n == 4 ? 24h : 6s);
    }
    for (size_t n = 0; n < kChunks; ++n)
      if ((deleted >> n & 1) != 0)
        node.files.unlink("/srv/events/c/" + to_file_name("c", ends[2 * n].chunk, GetParam())).value();
    for (size_t n = 0; n < ends.size(); ++n) {
      ChunkReader reader(place_in(node), {.after = ends[n]});
      const LineBatch all = read_to_end(reader);
      EXPECT_EQ(all.gap.has_value(), count_newlines(all.lines) < ends.size() - n - 1) << deleted << " " << n;
      EXPECT_TRUE(!all.gap || all.gap->certain);
    }
  }
}

TEST_P(ChunkReaderTest, only_gaps_within_the_times_are_reported) {
  const WallTime first = f.loop->wall_now();
  for (const char* line : {"a\n", "b\n", "c\n"}) write_closed(line);
  f.files.unlink(path_of(2)).value();
  EXPECT_FALSE(read({.until = first + 3s}).gap);
  EXPECT_TRUE(read({.until = first + 9s}).gap);
  f.files.unlink(path_of(1)).value();
  EXPECT_FALSE(read().gap);
  EXPECT_TRUE(read({.since = first + 3s}).gap);
  EXPECT_FALSE(read({.since = first + 9s}).gap);
}

TEST_P(ChunkReaderTest, records_of_deleted_chunks_are_removed_and_their_positions_stay_valid) {
  const History history(f.store, {}, "c");
  write_closed("a\n");
  const std::string early = history.write(read().end).value();
  for (uint32_t counter = 2; counter < 200; ++counter) {
    write_closed("a\n");
    f.files.unlink(path_of(counter - 1)).value();
  }
  size_t records = 0;
  ChunkRecords(f.store, "c").scan({}, [&records](const ChunkRecord&) { return ++records > 0; }).value();
  EXPECT_LT(records, 20u);
  EXPECT_TRUE(read({.after = history.read(early, CommittedChunks::open(place_in(f)).value()).value()}).gap);
}

TEST_P(ChunkReaderTest, a_position_behind_its_chunk_is_valid_only_if_its_lines_were_unsynced) {
  write_closed("a\n");
  const History history(f.store, {}, "c");
  const PositionText texts({}, "c");
  Position lost = read().end;
  lost.offset += 100;
  write_closed("b\n");
  const auto chunks = CommittedChunks::open(place_in(f)).value();
  const uint32_t mark = texts.mark_of(history.write(lost).value());
  EXPECT_FALSE(history.read(texts.write(lost, mark), chunks));
  EXPECT_EQ(read({.after = history.read(texts.write(lost, mark | kUnsyncedMark), chunks).value()}).lines, "b\n");
}

/// Two machines with the same past stand for one that resumes from a snapshot of its memory.
TEST_P(ChunkReaderTest, a_position_from_after_a_snapshot_of_the_memory_is_refused_in_the_open_chunk) {
  SinkFixture resumed;
  use(resumed);
  const auto write = [](SinkFixture& at, Duration pause, const std::string& lines) {
    at.advance(pause);
    EXPECT_EQ(at.write("c", lines), "ok");
    ChunkReader reader(place_in(at), {});
    return History(at.store, {}, "c").write(read_to_end(reader).end).value();
  };
  const auto accepts = [&](const std::string& text) {
    return History(resumed.store, {}, "c").read(text, CommittedChunks::open(place_in(resumed)).value()).has_value();
  };
  const std::string before = write(f, 0s, "old\n");
  ASSERT_EQ(write(resumed, 0s, "old\n"), before);
  const std::string forgotten = write(f, 100ms, "one\n"), own = write(resumed, 101ms, "two\n");
  for (const Duration pause : {100ms, 6000ms}) {
    write(resumed, pause, "new\n");
    EXPECT_TRUE(accepts(before));
    EXPECT_TRUE(accepts(own));
    EXPECT_FALSE(accepts(forgotten)) << "it would skip the line two";
  }
}

TEST_P(ChunkReaderTest, each_commit_of_a_busy_chunk_has_its_own_mark_and_its_position_stays_valid) {
  const History history(f.store, {}, "c");
  const PositionText format({}, "c");
  std::vector<std::string> texts;
  for (int commit = 0; commit < 240; ++commit) {
    ASSERT_EQ(f.write("c", "a\n"), "ok");
    texts.push_back(history.write(read().end).value());
    f.advance(2ms);
  }
  const auto chunks = CommittedChunks::open(place_in(f)).value();
  for (size_t commit = 1; commit < texts.size(); ++commit) {
    const Position position = history.read(texts[commit], chunks).value();
    EXPECT_EQ(history.write(position).value(), texts[commit]);
    EXPECT_FALSE(history.read(format.write(position, format.mark_of(texts[commit - 1])), chunks)) << commit;
  }
  const ChunkRecords records(f.store, "c");
  const ChunkRecord record = records.first_from({}).value().value();
  EXPECT_LE(record.later_marks.size(), ChunkRecord::kLaterMarksMax);
  EXPECT_FALSE(records.first_from(next_name(record.name, 0)).value());
  port::WriteBatch entries;
  records.remove(record.name, entries).value();
  f.store.write(entries, false).value();
  f.store
      .scan("f/h/",
            [](ByteView key, ByteView) {
              ADD_FAILURE() << to_hex(key);
              return true;
            })
      .value();
}

TEST(ChunkRecord, survives_its_encoding_and_no_truncation) {
  ChunkRecord record{{20261226, 2}, 0xABC, from_unix_ms(5000), from_unix_ms(7000), 5s, {{20261225, 9}, 300}, 17};
  for (const uint64_t offset : {4, 300, 70'000}) {
    const std::string bytes = encode_record(record);
    EXPECT_EQ(decode_record(record.name, bytes), record);
    for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(decode_record(record.name, bytes.substr(0, size)));
    record.later_marks.push_back({offset, 0xDE0});
  }
}

INSTANTIATE_TEST_SUITE_P(Compressions, ChunkReaderTest, testing::ValuesIn(kCompressions));

TEST(PositionText, reads_only_its_own_texts_and_keeps_their_order) {
  const NodeId node = Random(1).node_id();
  const PositionText texts(node, "clicks");
  const Position early{{20261226, 2}, 0xF, 0x20}, late{{20261226, 2}, 0x10, 0};
  for (const Position& position : {Position{}, early, late})
    EXPECT_EQ(texts.read(texts.write(position)).value(), position);
  const std::string text = texts.write(early);
  EXPECT_LT(text, texts.write(late));
  EXPECT_FALSE(PositionText(node, "views").read(text));
  EXPECT_FALSE(PositionText(Random(2).node_id(), "clicks").read(text));
  for (size_t size = 0; size < text.size(); ++size) EXPECT_FALSE(texts.read(text.substr(0, size))) << size;
  EXPECT_FALSE(texts.read(text + "\n"));
}

}  // namespace
}  // namespace ph::chunk

// The context of chunks, from the real sink to the reader.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/chunk/chunk_reader.h"
#include "store/chunk/message_line.h"
#include "support/sink_fixture.h"

namespace ph::chunk {
namespace {

constexpr int64_t kFirstSeenMs = 1'700'000'000'000;

/// An event as the model knows it.
struct Sent {
  std::string text, site, topic, host;
  uint64_t time_ms = 0;
  bool operator==(const Sent&) const = default;
};

class ChunkContext : public testing::TestWithParam<Compression> {
 protected:
  ChunkContext() { use(f); }

  void use(SinkFixture& fixture) const {
    fixture.options.context_directory = "/data/files/context";
    fixture.options.categories = {{.chunk_max = Bytes{30'000}, .compress = GetParam()}};
    fixture.restart();
  }

  event::Block draw(std::vector<Sent>& to) {
    const bool is_message = random.next() % 2 == 0, has_table = !is_message && random.next() % 2 == 0;
    const std::string site = "shop-" + std::to_string(random.next() % 5);
    const uint64_t seen = kFirstSeenMs + random.next() % 1000;
    const auto text = [&](ByteView letters) {
      std::string out;
      for (size_t n = random.next() % 60; n > 0; --n) out += letters[random.next() % letters.size()];
      return out;
    };
    event::Block block;
    if (is_message) {
      to.push_back({text("abn\\\n\"\xFF"), site, "t" + std::to_string(random.next() % 3) + "/x", "", seen});
      block = {.kind = event::BlockKind::message, .category = "c", .events = 1, .topic = to.back().topic};
      block.payload = Slice(std::string(to.back().text));
    } else {
      std::string lines;
      const auto table = std::make_shared<event::LineTable>();
      for (size_t n = 1 + random.next() % 40; n > 0; --n) {
        const Sent& sent =
            to.emplace_back(text("abn\\"), site, "", has_table ? "switch-" + std::to_string(random.next() % 3) : "",
                            has_table ? kFirstSeenMs - random.next() % 1000 : seen);
        std::string fields;
        event::put_field(fields, "host", sent.host);
        table->add(sent.text.size() + 1, sent.text.size() + 1,
                   {static_cast<int64_t>(sent.time_ms) * 1'000'000, fields});
        lines += sent.text + "\n";
      }
      block = lines_block("c", lines);
      if (has_table) block.table = table;
    }
    block.hops = {site};
    block.accepted_at = from_unix_ms(static_cast<int64_t>(seen));
    return block;
  }

  std::string write_group(SinkFixture& fixture, size_t blocks, std::vector<Sent>& to) {
    std::vector<event::Block> group;
    while (group.size() < blocks) group.push_back(draw(to));
    return fixture.write(std::move(group));
  }
  /// Writes small groups, which a compressed chunk repacks, and groups of several chunks.
  std::vector<Sent> write_mixed() {
    std::vector<Sent> sent;
    for (size_t group = 0; group < 300; ++group) EXPECT_EQ(write_group(f, group % 100 == 50 ? 200 : 1, sent), "ok");
    return sent;
  }

  /// With `resumes`, each batch has a new reader, as in a cluster. A line without a context has only its text.
  static std::vector<Sent> read(SinkFixture& from, const Selection& selection = {}, bool resumes = false,
                                Position after = {}) {
    const CategoryPlace place{from.files, from.store, from.options.dir, "c", from.options.context_directory};
    std::vector<Sent> out;
    std::optional<ChunkReader> reader;
    for (LineBatch batch{.end = after}; !batch.at_end;) {
      if (!reader || resumes)
        reader.emplace(place, ReadRange{.after = batch.end, .selection = selection, .form = EventForm::replay});
      batch = reader->next(3000).value();
      const size_t before = out.size();
      for_each_record(batch.lines, [&out](const StoredEvent& e) {
        std::string buffer;
        out.push_back({std::string(e.text(buffer))});
        if (!e.block) return;
        out.back() = {out.back().text, e.block->header.hops.at(0), e.block->header.topic,
                      std::string(event::field_value(e.details.fields, "host")), e.time_ms()};
      }).value();
      EXPECT_EQ(batch.events, out.size() - before);
    }
    return out;
  }

  std::vector<std::string> context_files() const {
    std::vector<std::string> out = f.files.paths();
    std::erase_if(out, [](const std::string& path) { return !path.ends_with(kContextSuffix); });
    return out;
  }

  /// Each event must have its own context, or be its bare line. Returns the number of bare lines.
  static size_t count_bare(const std::vector<Sent>& got, const std::vector<Sent>& sent) {
    EXPECT_EQ(got.size(), sent.size());
    size_t bare = 0;
    for (size_t i = 0; i < std::min(got.size(), sent.size()); ++i) {
      if (got[i] == sent[i]) continue;
      ++bare;
      const std::string& text = sent[i].text;
      EXPECT_TRUE(got[i] == Sent{text.contains('\n') ? with_escapes(text) : text}) << i;
    }
    return bare;
  }

  SinkFixture f;
  Random random{11};
};

TEST_P(ChunkContext, each_selection_returns_what_a_model_selects) {
  const std::vector<Sent> sent = write_mixed();
  EXPECT_EQ(f.sink->stats().without_context, 0U);
  const auto expect = [&](const Selection& selection, const std::function<bool(const Sent&)>& keeps) {
    std::vector<Sent> wanted;
    std::ranges::copy_if(sent, std::back_inserter(wanted), keeps);
    EXPECT_FALSE(wanted.empty());
    for (const bool resumes : {false, true}) EXPECT_TRUE(read(f, selection, resumes) == wanted) << resumes;
  };
  for (const bool closed : {false, true}) {
    if (closed) f.advance(6s);
    expect({}, [](const Sent&) { return true; });
    expect({.origin = "shop-3"}, [](const Sent& e) { return e.site == "shop-3"; });
    expect({.origin = "sw*-1"}, [](const Sent& e) { return e.host == "switch-1"; });
    expect({.origin = "switch-2"}, [](const Sent& e) { return e.host == "switch-2"; });
    expect({.topic = "t1/#"}, [](const Sent& e) { return e.topic == "t1/x"; });
    expect({.topic = "+/x", .pattern = "a\\nb"}, [](const Sent& e) { return e.text.contains("a\nb"); });
    expect({.origin = "shop-0", .since_ms = kFirstSeenMs - 100, .until_ms = kFirstSeenMs + 300}, [](const Sent& e) {
      return e.site == "shop-0" && e.time_ms >= kFirstSeenMs - 100 && e.time_ms <= kFirstSeenMs + 300;
    });
  }
}

TEST_P(ChunkContext, continues_at_each_position_of_a_reader_of_lines) {
  std::vector<Sent> sent = write_mixed();
  f.advance(6s);
  ChunkReader lines({f.files, f.store, f.options.dir, "c"}, {});
  for (LineBatch batch; !batch.at_end;) {
    batch = lines.next(20'000).value();
    sent.erase(sent.begin(), sent.begin() + static_cast<ptrdiff_t>(batch.events));
    ASSERT_TRUE(read(f, {}, false, batch.end) == sent);
  }
}

TEST_P(ChunkContext, a_search_opens_no_chunk_that_cannot_match) {
  write_mixed();
  size_t chunks = 0, bytes_read = 0;
  f.files.fault = [&](test::FileOp op, const std::string& path) -> std::optional<Error> {
    chunks += op == test::FileOp::open && path.starts_with(f.options.dir + "/c/c-");
    bytes_read += op == test::FileOp::read && path.ends_with(kContextSuffix);
    return std::nullopt;
  };
  for (const Selection& none : {Selection{.origin = "shop-9"}, {.topic = "u/#"}, {.since_ms = kFirstSeenMs + 1000}}) {
    bytes_read = 0;
    EXPECT_TRUE(read(f, none).empty());
    EXPECT_EQ(bytes_read, context_files().size());  // only the summaries
  }
  if (GetParam() == Compression::none) {  // the end of a compressed chunk shows if it is repacked
    EXPECT_EQ(chunks, 0U);
  }
}

TEST_P(ChunkContext, a_damaged_context_costs_no_line_and_gives_none_a_wrong_one) {
  const std::vector<Sent> sent = write_mixed();
  const auto files = context_files();
  size_t bare = 0;
  for (int round = 0; round < 24; ++round) {
    std::string& bytes = f.files.inode(files[random.next() % files.size()])->bytes;
    const std::string before = bytes;
    if (round % 2 == 0) bytes[random.next() % bytes.size()] ^= 4;
    if (round % 2 == 1) bytes.resize(random.next() % bytes.size());
    bare += count_bare(read(f), sent);
    bytes = before;
  }
  EXPECT_GT(bare, 0U);
  f.files.inode(files[0])->bytes = f.files.content(files[1]);
  EXPECT_GT(count_bare(read(f), sent), 0U);
}

TEST_P(ChunkContext, survives_each_kill_and_is_never_wrong_after_a_power_cut) {
  for (uint64_t operations = 1; operations < 120; ++operations) {
    SinkFixture node(operations);
    use(node);
    std::vector<Sent> sent;
    std::vector<size_t> ends{0};
    node.crash_after(operations / 2 + 1);
    try {
      while (ends.size() < 20) {
        std::vector<event::Block> group;
        while (group.size() < 15) group.push_back(draw(sent));
        ends.push_back(sent.size());
        ASSERT_EQ(node.write(std::move(group)), "ok");
      }
    } catch (const test::SimulatedCrash&) {
      node.no_crash();
    }
    const bool cut = operations % 2 == 0;
    cut ? node.cut_power() : node.stop();
    ASSERT_TRUE(node.start());
    size_t stored = 0;
    while (stored + 1 < ends.size() && node.is_stored(stored)) ++stored;
    sent.resize(ends[stored]);
    ASSERT_EQ(write_group(node, 3, sent), "ok");
    const size_t bare = count_bare(read(node), sent);
    EXPECT_TRUE(cut || bare == 0) << operations;
  }
}

TEST_P(ChunkContext, is_never_synced_and_its_failure_costs_no_line) {
  bool full = false;
  f.files.fault = [&](test::FileOp op, const std::string& path) -> std::optional<Error> {
    if (!path.starts_with(f.options.context_directory)) return std::nullopt;
    EXPECT_TRUE(op != test::FileOp::sync && op != test::FileOp::sync_directory);
    return full && op == test::FileOp::write ? std::optional(Error{port::file_errors::no_space}) : std::nullopt;
  };
  std::vector<Sent> sent;
  for (int group = 0; group < 6; ++group) {
    full = group == 2;
    if (group == 4) f.advance(6s);
    ASSERT_EQ(write_group(f, 2, sent), "ok");
  }
  EXPECT_GT(f.sink->stats().without_context, 0U);
  EXPECT_EQ(count_bare(read(f), sent), f.sink->stats().without_context);
}

TEST_P(ChunkContext, goes_with_a_chunk_that_another_program_deletes) {
  write_mixed();
  const size_t all = context_files().size();
  f.advance(2min);
  ASSERT_EQ(context_files().size(), all);
  f.files.unmounted = true;
  f.advance(2min);
  f.files.unmounted = false;
  ASSERT_EQ(context_files().size(), all);
  f.consume("c");
  f.restart();
  f.advance(11s);
  EXPECT_THAT(context_files(), testing::IsEmpty());
}

TEST_P(ChunkContext, counts_for_retention_from_finalize_on_and_goes_with_its_chunk) {
  write_mixed();
  f.advance(6s);
  const auto size_of = [this](const std::string& directory) {
    uint64_t sum = 0;
    for (const std::string& path : f.files.paths())
      if (path.starts_with(directory) && !path.ends_with("_current")) sum += f.files.content(path).size();
    return sum;
  };
  const uint64_t chunks = size_of("/srv/events/c/");
  DataLevel level = DataLevel::v0_4_0;
  f.options.data_level = [&level] { return level; };
  f.options.retain_size = Bytes{chunks};
  f.restart();
  f.advance(25s);
  EXPECT_EQ(size_of("/srv/events/c/"), chunks);
  level = kCurrentLevel;
  f.advance(25s);
  EXPECT_GT(f.sink->stats().over_max_chunks, 0U);
  EXPECT_EQ(f.sink->stats().stored_bytes, size_of("/srv/events/c/") + size_of("/data/files/context/c/"));
  EXPECT_LE(f.sink->stats().stored_bytes, chunks);
  f.stop();
}

INSTANTIATE_TEST_SUITE_P(All, ChunkContext, testing::ValuesIn(kCompressions));

}  // namespace
}  // namespace ph::chunk

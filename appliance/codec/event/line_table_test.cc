#include "codec/event/line_table.h"

#include <gtest/gtest.h>

#include "codec/event/event_time.h"

namespace ph::event {
namespace {

/// The lines begin at the positions 100, 140, 143 and 146.
Block block_with_table() {
  std::string fields;
  put_field(fields, "stream", "stderr");
  auto table = std::make_shared<LineTable>();
  table->add(2, 40, {2'000, fields});
  table->add(3, 3, {});
  table->add(3, 3, {1'000, {}});
  table->add(5, 1, {INT64_MAX, fields});
  return {.category = "c",
          .id = {NodeId(), StreamId{1}, 100, 147},
          .events = 4,
          .payload = Slice(std::string("a\nbb\ncc\ndddd\n")),
          .table = table};
}

TEST(LineTable, a_part_of_a_decoded_block_keeps_positions_times_and_fields) {
  const Block whole = decode(Slice(encode(block_with_table()))).value();
  EXPECT_EQ(details_at(whole, 2), Details{});
  EXPECT_EQ(offset_at(whole, 140), 2U);
  EXPECT_EQ(offset_at(whole, 102), std::nullopt);
  const Block part = decode(Slice(encode(cut(whole, 143, 147)))).value();
  EXPECT_EQ(part.payload.view(), "cc\ndddd\n");
  EXPECT_EQ(position_at(part, 3), 146U);
  EXPECT_EQ(details_at(part, 0).time_ns, 1'000);
  EXPECT_EQ(details_at(part, 3).time_ns, INT64_MAX);
  EXPECT_EQ(field_value(details_at(part, 3).fields, "stream"), "stderr");
}

TEST(LineTable, a_damaged_block_is_refused_or_consistent) {
  const std::string encoded = encode(block_with_table());
  std::string joined;
  join(split(encoded).value(), joined);
  EXPECT_EQ(joined, encoded);
  for (size_t at = 0; at < encoded.size(); ++at) {
    EXPECT_FALSE(decode(Slice(encoded.substr(0, at))));
    for (int bit = 0; bit < 8; ++bit) {
      std::string damaged = encoded;
      damaged[at] = static_cast<char>(damaged[at] ^ 1 << bit);
      const auto block = decode(Slice(std::move(damaged)));
      if (!block || !block->table) continue;
      for (const Block& run : cut_into_runs(*block)) EXPECT_TRUE(decode(Slice(encode(run))));
    }
  }
}

TEST(LineTable, runs_end_at_resized_lines) {
  std::vector<uint64_t> ends;
  for (const Block& run : cut_into_runs(block_with_table())) ends.push_back(decode(Slice(encode(run))).value().id.last);
  EXPECT_EQ(ends, (std::vector<uint64_t>{140, 146, 147}));
}

TEST(EventTime, reads_the_usual_forms_and_guesses_nothing) {
  constexpr int64_t kTime = 1'583'020'799'500'000'000;
  for (const char* text :
       {"2020-02-29T23:59:59.5Z", "2020-03-01 01:59:59,500 +0200", "2020-02-29T20:29:59.5000000009-03:30"})
    EXPECT_EQ(parse_time(text), kTime) << text;
  for (const char* text : {"", "2020-02-29T23:59:59.5", "2021-02-29T00:00:00Z", "0001-01-01T00:00:00Z",
                           "9999-01-01T00:00:00Z", "2020-01-01T24:00:00Z", "2020-01-01T00:00:00Zx"})
    EXPECT_EQ(parse_time(text), std::nullopt) << text;
  for (const char* text : {"1583020799.5", "1.5830207995E9", "1.5830207995e+12", "1583020799500", "1583020799500000.0",
                           "1583020799500000000"})
    EXPECT_EQ(parse_epoch_time(text), kTime) << text;
  for (const char* text : {"", "12", "-1583020799", "99999999999999999999", "1583020799s"})
    EXPECT_EQ(parse_epoch_time(text), std::nullopt) << text;
  std::string text;
  append_time(text, kTime + 1);
  EXPECT_EQ(text, "2020-02-29T23:59:59.500000001Z");
}

}  // namespace
}  // namespace ph::event

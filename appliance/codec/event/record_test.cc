#include "codec/event/record.h"

#include <gtest/gtest.h>

#include "codec/event/block.h"

namespace ph::event {
namespace {

RecordBlock sample_records() {
  return {"app",
          NodeId{{1, 2}},
          StreamId{7},
          100,
          from_unix_ms(5),
          {"berlin"},
          {{"pod", "cart"}},
          {{.span = 40, .time_ns = INT64_MAX, .fields = {{"stream", "stderr"}}, .bytes = "two\nlines\xFF"},
           {.kind = RecordKind::filtered, .span = 9},
           {.unterminated = true, .piece = true, .time_ns = INT64_MIN},
           {.kind = RecordKind::refused, .truncated = true, .escaped = true, .time_ns = 0, .bytes = "x"}}};
}

std::string bytes_of_records(const RecordBlock& block) {
  std::string out;
  encode_records(block, out);
  return out;
}

TEST(Records, survive_a_round_trip) {
  const std::string bytes = bytes_of_records(sample_records());
  EXPECT_TRUE(decode_records(bytes).value() == sample_records());
  EXPECT_EQ(sample_records().last(), 151U);
}

TEST(Records, have_the_documented_layout) {
  const RecordBlock block{"a",
                          NodeId{},
                          StreamId{7},
                          2,
                          from_unix_ms(5),
                          {},
                          {},
                          {{.span = 9, .time_ns = 3, .fields = {{"k", "v"}}, .bytes = "x"}}};
  EXPECT_EQ(to_hex(bytes_of_records(block)),
            "130161" + std::string(32, '0') + "07000000000000000205000001c0090601016b01760178");
}

TEST(Records, every_truncation_and_a_longer_block_are_malformed) {
  const std::string bytes = bytes_of_records(sample_records());
  for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(decode_records(bytes.substr(0, size))) << size;
  EXPECT_FALSE(decode_records(bytes + "x"));
}

TEST(Records, positions_advance_and_do_not_wrap) {
  for (const uint64_t span : {uint64_t{0}, UINT64_MAX}) {
    RecordBlock block = sample_records();
    block.records[1].span = span;
    EXPECT_FALSE(decode_records(bytes_of_records(block)));
  }
}

TEST(Records, are_not_mistaken_for_a_block_or_a_newer_version) {
  std::string bytes = bytes_of_records(sample_records());
  EXPECT_FALSE(decode_header(bytes));
  bytes[0] = 0x23;
  EXPECT_TRUE(decode_records(bytes).error().code == errors::newer_version);
}

}  // namespace
}  // namespace ph::event

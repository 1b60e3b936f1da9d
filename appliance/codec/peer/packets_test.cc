#include "codec/peer/packets.h"

#include <gtest/gtest.h>

namespace ph::peer {
namespace {

Record sample_record() {
  return Publish{true, 300, {1, 2}, {{"k", "u", 5, 1, true, 2, false, {7, 8}, "g"}}, "m"};
}

TEST(Packets, stored_records_keep_their_encoding) {
  EXPECT_EQ(to_hex(pack(sample_record())), "0001ac02020102010e016b017505010102000207080167016d");
}

TEST(Packets, round_trip_and_every_truncation) {
  const MovedSession session{{"k", "u", 1, 2, 3, true, "b", 4, 5, 6}, "r", "w", {{"f", "o"}}, {{9, "e", "m"}}, {65535}};
  for (const Record& record : {sample_record(), Record(session), Record(Fence{{"k"}, "a", 3})}) {
    const std::string bytes = pack(record);
    EXPECT_EQ(pack(unpack<Record>(bytes).value()), bytes);
    for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(unpack<Record>(bytes.substr(0, size))) << size;
  }
}

TEST(Packets, members_of_a_later_version_are_ignored) {
  EXPECT_EQ(std::get<Ack>(unpack<Metadata>(pack(Metadata(Ack{9})) + "more").value()).position, 9u);
}

TEST(Packets, an_appended_member_has_its_default_in_the_bytes_of_an_earlier_version) {
  const std::string earlier = pack(Recipient{.key = "k"}), later = pack(Recipient{.key = "k", .spared = true});
  EXPECT_EQ(later, earlier + '\1');
  EXPECT_FALSE(unpack<Recipient>(earlier).value().spared);
  EXPECT_TRUE(unpack<Recipient>(later).value().spared);
}

TEST(Packets, unknown_alternatives_and_numbers_out_of_range_are_refused) {
  EXPECT_FALSE(unpack<Metadata>("\x7f\x01"));
  std::string bytes = pack(sample_record());
  bytes[1] = 2;  // by_filter
  EXPECT_FALSE(unpack<Record>(bytes));
}

}  // namespace
}  // namespace ph::peer

#include "codec/http/byte_range.h"

#include <gtest/gtest.h>

namespace ph::http {
namespace {

TEST(ByteRange, is_cut_to_the_size) {
  EXPECT_EQ(parse_byte_range("bytes=0-0", 10), (ByteRange{0, 1}));
  EXPECT_EQ(parse_byte_range("bytes=4-", 10), (ByteRange{4, 10}));
  EXPECT_EQ(parse_byte_range("bytes=4-18446744073709551615", 10), (ByteRange{4, 10}));
  EXPECT_EQ(parse_byte_range("bytes=-3", 10), (ByteRange{7, 10}));
  EXPECT_EQ(parse_byte_range("bytes=-30", 10), (ByteRange{0, 10}));
}

TEST(ByteRange, is_empty_if_it_cannot_be_satisfied) {
  for (const char* field : {"bytes=10-", "bytes=11-20", "bytes=-0"})
    EXPECT_EQ(parse_byte_range(field, 10), (ByteRange{10, 10})) << field;
}

TEST(ByteRange, is_missing_if_the_field_may_be_ignored) {
  for (const char* field :
       {"", "bytes=", "bytes=-", "bytes=5-4", "bytes=0-1,3-4", "bytes=a-", "bytes=--1", "lines=0-1"})
    EXPECT_FALSE(parse_byte_range(field, 10)) << field;
}

}  // namespace
}  // namespace ph::http

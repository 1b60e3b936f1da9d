#include "core/intake/content_encoding.h"

#include <gtest/gtest.h>

#include <bit>

#include "base/coding.h"
#include "base/compression.h"

namespace ph::intake {
namespace {

using namespace std::string_literals;

struct EncodedSample {
  const char* name;
  std::string bytes;
};

const std::string kPlainSample = "abcabcabcabcabc.";
// A literal of 3 bytes, copies of 8 and 4 bytes at a distance of 3, and a literal.
const std::string kSnappySample = "\x10\x08"s + "abc" + "\x11\x03\x0E\x03\0\0."s;

// From `lz4 -BX`: a header with its checksum, one block with its checksum, and the checksum of the content.
const std::string kLz4Sample =
    "\x04\x22\x4D\x18\x74\x40\xBD\x0C\x00\x00\x00\x34\x61\x62\x63\x03\x00\x50\x63\x61\x62\x63\x2E\x6B"
    "\x27\xDD\x4F\x00\x00\x00\x00\xE6\xE0\x8B\xAF"s;

std::vector<EncodedSample> encoded_samples() {
  std::string framed = "\xFF\x06\0\0sNaPpY\0"s + static_cast<char>(kSnappySample.size() + 4) + "\0\0"s;
  put_fixed<uint32_t>(framed, std::rotr(crc32c(kPlainSample), 15) + 0xA282EAD8);
  return {{"gzip", gzip(kPlainSample)},
          {"snappy", kSnappySample},
          {"x-snappy-framed", framed + kSnappySample},
          {"zstd", "\x28\xB5\x2F\xFD\0\0\x81\0\0"s + kPlainSample},  // one raw block, without the content's size
          {"lz4", kLz4Sample}};
}

TEST(ContentEncoding, decodes_up_to_its_limit) {
  for (const auto& [name, bytes] : encoded_samples()) {
    EXPECT_EQ(find_encoding(name)->decode(bytes, kPlainSample.size()).value_or("?"), kPlainSample) << name;
    const auto limited = find_encoding(name)->decode(bytes, kPlainSample.size() - 1);
    EXPECT_TRUE(!limited && limited.error().code == errors::too_large) << name;
  }
  EXPECT_EQ(find_encoding("br"), nullptr);
}

TEST(ContentEncoding, a_body_that_is_cut_gives_no_text) {
  for (const auto& [name, bytes] : encoded_samples())
    for (size_t size = 0; size < bytes.size(); ++size)
      EXPECT_EQ(find_encoding(name)->decode(bytes.substr(0, size), 100).value_or(""), "") << name << size;
}

TEST(ContentEncoding, lz4_with_any_changed_bit_is_refused) {
  for (size_t bit = 0; bit < kLz4Sample.size() * 8; ++bit) {
    std::string damaged = kLz4Sample;
    damaged[bit / 8] = static_cast<char>(damaged[bit / 8] ^ (1 << bit % 8));
    EXPECT_FALSE(find_encoding("lz4")->decode(damaged, 100)) << bit;
  }
}

TEST(ContentEncoding, members_follow_each_other) {
  for (const auto& [name, bytes] : encoded_samples()) {
    if (bytes == kSnappySample) continue;  // a block has no frame
    EXPECT_EQ(find_encoding(name)->decode(bytes + bytes, 100).value_or("?"), kPlainSample + kPlainSample) << name;
  }
}

TEST(ContentEncoding, any_changed_byte_stays_within_the_limit) {
  for (const auto& [name, bytes] : encoded_samples())
    for (size_t change = 0; change < bytes.size() * 256; ++change) {
      std::string damaged = bytes;
      damaged[change / 256] = static_cast<char>(change % 256);
      ASSERT_LE(find_encoding(name)->decode(damaged, 20).value_or("").size(), 20U) << name;
    }
}

}  // namespace
}  // namespace ph::intake

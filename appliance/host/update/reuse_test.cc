#include "host/update/reuse.h"

#include <zlib.h>

#include "host/update/block_search.h"
#include "host/update/install.h"
#include "support/test_machine.h"

namespace ph::update {
namespace {

BlockSum expected_sum(ByteView block) {
  const BlockSum crc = ::crc32_z(0, reinterpret_cast<const Bytef*>(block.data()), block.size());
  return crc << 32 | std::stoul(sha256(block).substr(0, 8), nullptr, 16);
}

/// Reads that include the offset `bad` fail.
BasePart base_in_memory(const std::string& bytes, uint64_t bad = UINT64_MAX) {
  return {bytes.size(), [&bytes, bad](uint64_t offset, std::span<char> into) -> Result<> {
            if (offset <= bad && bad < offset + into.size()) return fail(disk_errors::failed);
            bytes.copy(into.data(), into.size(), offset);
            return {};
          }};
}

TEST(BlockSearch, finds_a_block_at_any_offset_also_at_the_edges_of_its_reads) {
  const std::string& base = noise(1'100'000, 1);
  constexpr size_t kLastOfRead = (1U << 20) - kBlockBytes;
  for (const size_t offset : {0UL, 1UL, 4095UL, kLastOfRead, kLastOfRead + 1, 1UL << 20, base.size() - kBlockBytes}) {
    const BlockSum sum = expected_sum(ByteView(base).substr(offset, kBlockBytes));
    EXPECT_EQ(search_blocks(std::vector{sum, sum ^ 1, sum}, base_in_memory(base)),
              (std::vector<std::optional<uint64_t>>{offset, std::nullopt, offset}));
  }
}

TEST(BlockSearch, continues_behind_what_cannot_be_read) {
  const std::string& base = noise(1'100'000, 1);
  const std::vector wanted{expected_sum(base.substr(0, kBlockBytes)),
                           expected_sum(base.substr(1'050'000, kBlockBytes))};
  EXPECT_EQ(search_blocks(wanted, base_in_memory(base, 5000)),
            (std::vector<std::optional<uint64_t>>{std::nullopt, 1'050'000}));
}

ReadBytes reader_of(std::string bytes) {
  return [bytes = std::move(bytes)](std::span<char> into) mutable -> Result<size_t> {
    const size_t count = bytes.copy(into.data(), into.size());
    bytes.erase(0, count);
    return count;
  };
}

TEST(Copies, are_refused_out_of_order_or_outside_of_the_update) {
  const Manifest update{.root = {.bytes = 100, .chunk_bytes = 100, .chunks = {"digest"}}};
  const auto accepted = [&](const Copies& copies) {
    return read_copies(reader_of(encode_copies(copies)), update).has_value();
  };
  EXPECT_TRUE(accepted({{0, 5, 0, 10}, {2, 0, 10, 90}}));
  EXPECT_FALSE(accepted({{0, 5, 0, 10}, {2, 0, 9, 1}}));
  EXPECT_FALSE(accepted({{3, 0, 0, 1}}));
  EXPECT_FALSE(accepted({{0, UINT64_MAX, 0, 1}}));
  EXPECT_FALSE(accepted({{0, 0, 10, 91}}));
  EXPECT_FALSE(accepted({{0, 0, 10, 0}}));
  EXPECT_FALSE(read_copies(reader_of(std::string(8, '\xff')), update));
}

TEST(Copies, resume_in_the_middle_of_one_and_stay_within_the_base) {
  const std::string old = "0123456789";
  std::string out(6, '\0');
  const Base base{base_in_memory(old)};
  ASSERT_TRUE(read_exactly(assemble({{0, 2, 1, 4}, {0, 0, 7, 1}}, base, 3, reader_of("abc")), out));
  EXPECT_EQ(out, "45ab0c");
  for (const Copy& outside : {Copy{0, 8, 0, 6}, Copy{1, 0, 0, 6}})
    EXPECT_EQ(read_exactly(assemble({outside}, base, 0, reader_of("")), out).error().code, install_errors::damaged);
}

}  // namespace
}  // namespace ph::update

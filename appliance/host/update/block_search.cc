#include "host/update/block_search.h"

#include <zlib.h>

#include <algorithm>
#include <charconv>

namespace ph::update {
namespace {

constexpr uint64_t kWindowBytes = 1024UL * 1024;
constexpr uint32_t kFilterSize = 1U << 21;

uint32_t crc_of(ByteView bytes) {
  return static_cast<uint32_t>(::crc32_z(0, reinterpret_cast<const Bytef*>(bytes.data()), bytes.size()));
}

BlockSum sum_of(uint32_t crc, ByteView block) {
  const std::string digest = sha256(block);
  uint32_t start = 0;
  std::from_chars(digest.data(), digest.data() + 2 * sizeof(start), start, 16);
  return BlockSum{crc} << 32 | start;
}

/// Moves the CRC-32 of a block forward by one byte.
class RollingCrc {
 public:
  RollingCrc() {
    // A CRC is linear, so the share of the leaving byte does not depend on the bytes behind it.
    std::string bytes(kBlockBytes + 1, '\0');
    const uint32_t without = crc_of(ByteView(bytes).substr(1));
    for (size_t byte = 0; byte < leaving_.size(); ++byte) {
      bytes[0] = static_cast<char>(byte);
      leaving_[byte] = crc_of(bytes) ^ without;
    }
  }

  uint32_t roll(uint32_t crc, char leaves, char enters) const {
    const uint32_t longer = ~(entering_[static_cast<uint8_t>(~crc ^ static_cast<uint8_t>(enters))] ^ (~crc >> 8));
    return longer ^ leaving_[static_cast<uint8_t>(leaves)];
  }

 private:
  const z_crc_t* entering_ = ::get_crc_table();
  std::array<uint32_t, 256> leaving_{};
};

class Search {
 public:
  explicit Search(std::span<const BlockSum> wanted) : places_(wanted.size()) {
    for (size_t i = 0; i < wanted.size(); ++i) {
      sorted_.emplace_back(wanted[i], i);
      filter_[(wanted[i] >> 32) % kFilterSize] = true;
    }
    std::ranges::sort(sorted_);
  }

  /// Looks at each block that begins in `window`, which is at `offset` of the base. Returns the offset to continue at.
  uint64_t scan(ByteView window, uint64_t offset) {
    size_t at = 0;
    while (at + kBlockBytes <= window.size()) {
      uint32_t crc = crc_of(window.substr(at, kBlockBytes));
      while ((crc != zeros_crc_ && !filter_[crc % kFilterSize]) ||
             !take(crc, window.substr(at, kBlockBytes), offset + at)) {
        if (at + kBlockBytes == window.size()) return offset + at + 1;
        crc = rolling_.roll(crc, window[at], window[at + kBlockBytes]);
        ++at;
      }
      at += kBlockBytes;
    }
    return offset + at;
  }

  std::vector<std::optional<uint64_t>> places() && { return std::move(places_); }

 private:
  using Entry = std::pair<BlockSum, size_t>;  // with the number of its block

  /// Records a wanted block. Returns whether the search can continue behind it, as it also does behind zeros: they are
  /// most of a slot.
  bool take(uint32_t crc, ByteView block, uint64_t offset) {
    const bool zeros = crc == zeros_crc_ && block == zeros_;
    auto entry = std::ranges::lower_bound(sorted_, Entry{BlockSum{crc} << 32, 0});
    if (entry == sorted_.end() || entry->first >> 32 != crc) return zeros;
    const BlockSum sum = zeros ? zeros_sum_ : sum_of(crc, block);
    entry = std::ranges::lower_bound(sorted_, Entry{sum, 0});
    if (entry == sorted_.end() || entry->first != sum) return zeros;
    for (; entry != sorted_.end() && entry->first == sum && !places_[entry->second]; ++entry)
      places_[entry->second] = offset;
    return true;
  }

  const RollingCrc rolling_;
  const std::string zeros_ = std::string(kBlockBytes, '\0');
  const uint32_t zeros_crc_ = crc_of(zeros_);
  const BlockSum zeros_sum_ = sum_of(zeros_crc_, zeros_);
  std::vector<Entry> sorted_;
  std::vector<bool> filter_ = std::vector<bool>(kFilterSize);  // of CRCs; it rejects most offsets without a search
  std::vector<std::optional<uint64_t>> places_;
};

}  // namespace

std::vector<std::optional<uint64_t>> search_blocks(std::span<const BlockSum> wanted, const BasePart& base) {
  if (wanted.empty()) return {};
  Search search(wanted);
  std::string window;
  for (uint64_t offset = 0; offset + kBlockBytes <= base.bytes;) {
    window.resize(std::min(kWindowBytes, base.bytes - offset));
    offset = base.read(offset, window) ? search.scan(window, offset) : offset + window.size();
  }
  return std::move(search).places();
}

}  // namespace ph::update

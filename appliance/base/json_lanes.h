// Finds the bytes that need care in a JSON string, 16 at a time. The compilers' vector types become SSE2 on x86-64 and
// NEON on ARM64, which all such processors have. Log lines are too short to gain from wider registers.
#pragma once

#include <array>
#include <bit>
#include <cstdint>

#include "base/bytes.h"
#include "base/coding.h"

namespace ph {

using JsonLanes = int8_t __attribute__((vector_size(16)));

/// Returns the first bytes of a text. Zeros follow a shorter text.
inline JsonLanes load_lanes(ByteView text) {
  const char* const at = text.data();
  const size_t size = text.size();
  if (size >= sizeof(JsonLanes)) return load_fixed<JsonLanes>(at);
  // Overlapping loads stay in registers. A copy to a padded buffer would stall the load that follows it.
  uint64_t low = 0, high = 0;
  if (size > 8) {
    low = load_fixed<uint64_t>(at);
    high = load_fixed<uint64_t>(at + size - 8) >> (16 - size) * 8;
  } else if (size >= 4) {
    low = load_fixed<uint32_t>(at) | uint64_t{load_fixed<uint32_t>(at + size - 4)} << (size - 4) * 8;
  } else {
    for (size_t i = 0; i < size; ++i) low |= uint64_t{static_cast<uint8_t>(at[i])} << i * 8;
  }
  using Words = uint64_t __attribute__((vector_size(16)));
  return std::bit_cast<JsonLanes>(Words{low, high});
}

/// Returns the number of leading bytes that are printable ASCII, and neither a quote nor a backslash.
inline size_t plain_lanes(JsonLanes lanes) {
  // The lanes are signed, so the first comparison also finds the bytes above ASCII.
  const auto special = (lanes < 0x20) | (lanes == '"') | (lanes == '\\') | (lanes == 0x7F);
  const auto [low, high] = std::bit_cast<std::array<uint64_t, 2>>(special);
  return static_cast<size_t>(low != 0 ? std::countr_zero(low) : 64 + std::countr_zero(high)) / 8;
}

}  // namespace ph

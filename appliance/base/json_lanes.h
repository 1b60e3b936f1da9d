// Finds the bytes that need care in a JSON string, 16 at a time. The compilers' vector types become SSE2 on x86-64 and
// NEON on ARM64, which all such processors have. Log lines are too short to gain from wider registers.
#pragma once

#include <array>
#include <bit>
#include <cstdint>
#include <cstring>

#include "base/bytes.h"

namespace ph {

using JsonLanes = int8_t __attribute__((vector_size(16)));

/// Returns the first bytes of a text that is not empty. Zeros follow a shorter text.
inline JsonLanes load_lanes(ByteView text) {
  JsonLanes lanes{};
  if (text.size() >= sizeof lanes)
    std::memcpy(&lanes, text.data(), sizeof lanes);
  else
    std::memcpy(&lanes, text.data(), text.size());
  return lanes;
}

/// Returns the number of leading bytes that are printable ASCII, and neither a quote nor a backslash.
inline size_t plain_lanes(JsonLanes lanes) {
  // The lanes are signed, so the first comparison also finds the bytes above ASCII.
  const auto special = (lanes < 0x20) | (lanes == '"') | (lanes == '\\') | (lanes == 0x7F);
  const auto [low, high] = std::bit_cast<std::array<uint64_t, 2>>(special);
  return static_cast<size_t>(low != 0 ? std::countr_zero(low) : 64 + std::countr_zero(high)) / 8;
}

}  // namespace ph

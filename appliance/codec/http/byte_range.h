// Reads the field Range of a request (RFC 9110 14.1.2). Pure.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "base/bytes.h"
#include "base/number_text.h"

namespace ph::http {

/// The bytes [first, last).
struct ByteRange {
  uint64_t first = 0;
  uint64_t last = 0;
  bool operator==(const ByteRange&) const = default;
};

/// Returns the requested part of `size` bytes, which is empty if the range cannot be satisfied. Returns nullopt for a
/// field that a server may ignore: a malformed one, another unit, or several ranges.
inline std::optional<ByteRange> parse_byte_range(ByteView field, uint64_t size) {
  constexpr ByteView kUnit = "bytes=";
  const size_t dash = field.find('-');
  if (!field.starts_with(kUnit) || dash == ByteView::npos) return std::nullopt;
  const ByteView from = field.substr(kUnit.size(), dash - kUnit.size()), to = field.substr(dash + 1);
  const auto first = parse_number<uint64_t>(from), last = to.empty() ? UINT64_MAX : parse_number<uint64_t>(to);
  if (from.empty() && !to.empty() && last) return ByteRange{size - std::min(size, *last), size};
  if (!first || !last || *last < *first) return std::nullopt;
  return ByteRange{std::min(*first, size), *last < size ? *last + 1 : size};
}

}  // namespace ph::http

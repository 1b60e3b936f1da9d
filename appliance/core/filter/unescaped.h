// Unescaped: a text without one level of backslash escapes, and the places of its bytes in the source. Pure.
//
// The escapes are those of JSON, and \'. The source can be any bytes, because JSON also occurs behind a prefix, cut
// off, or in Latin-1. Another backslash is text, and half of a surrogate pair becomes U+FFFD.
#pragma once

#include <cstdint>
#include <memory_resource>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/filter/secret.h"

namespace ph::filter {

class Unescaped {
 public:
  /// The ASCII characters in `kept` keep their escapes.
  explicit Unescaped(ByteView source, std::pmr::memory_resource* memory = std::pmr::new_delete_resource(),
                     ByteView kept = {});

  ByteView text() const { return text_; }
  bool has_escapes() const { return !escapes_.empty(); }
  /// Returns the part of text() from the first escaped character to the last one. Requires has_escapes().
  Extent escaped_part() const { return {escapes_.front().place, escapes_.back().end()}; }
  /// Returns true if an escaped character lies in a part of text(), or next to it.
  bool touches_escape(Extent part) const;

  /// Returns the source of a part of text(), with all of each escape.
  Extent to_source(Extent part) const;
  /// Returns the place in text() of a byte of the source. Inside an escape, that is the place behind its character.
  size_t from_source(size_t place) const;

 private:
  struct Sequence {
    uint32_t place, source;
    uint8_t size, source_size;
    size_t end() const { return size_t{place} + size; }
    size_t source_end() const { return size_t{source} + source_size; }
  };
  std::pmr::string text_;
  std::pmr::vector<Sequence> escapes_;
};

/// Decodes the escapes that only some JSON writers use, also in JSON inside JSON: Python writes "ö" as \u00f6, and PHP
/// writes "/" as \/. Quotes, backslashes and line breaks keep their escapes. Returns nullopt if there are none to
/// decode.
std::optional<std::string> without_optional_escapes(ByteView source);

}  // namespace ph::filter

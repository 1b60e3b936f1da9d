// Decoded: another spelling of a text, and the places of its characters in the source. Pure. A decoder fills it from
// front to back, and leaves out the bytes that are no text, such as colour codes.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/filter/secret.h"

namespace ph::filter {

class Decoded {
 public:
  /// Returns a replacement in the spelling of the source. `place` is that of its secret in the source, and may shrink.
  using Encode = std::function<std::string(ByteView replacement, Extent& place)>;

  /// `source` must outlive this object. Without `encode`, a replacement is written as it is.
  explicit Decoded(ByteView source, Encode encode = {});

  /// Appends a part of the source unchanged.
  void copy(Extent part);
  /// Appends the few bytes for which a part of the source stands.
  void put(Extent part, ByteView bytes);
  void put(Extent part, char32_t character);

  ByteView text() const { return text_; }
  /// Returns the place in the source of a byte of text(); for the end of the text, the end of the source.
  size_t to_source(size_t place) const;
  /// Returns a secret of text(), which is not empty, as a secret of the source. It includes the bytes that were left
  /// out inside it, but not those at its ends.
  Secret to_source(Secret secret) const;

 private:
  /// Consecutive characters of one size, so that a long text in UTF-16 needs few entries.
  struct Run {
    uint32_t place, source;
    uint32_t size, source_size;  // of each character
    uint32_t stride;             // from one character in the source to the next
  };
  Extent character_at(size_t place) const;

  ByteView source_;
  Encode encode_;
  std::string text_;
  std::vector<Run> runs_;
};

}  // namespace ph::filter

// Parts of a text that masks replace. Pure.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"

namespace ph::filter {

/// The bytes [begin, end) of a text.
struct Extent {
  size_t begin = 0;
  size_t end = 0;
  bool operator==(const Extent&) const = default;
  size_t size() const { return end - begin; }
  ByteView of(ByteView text) const { return text.substr(begin, size()); }
};

struct Secret {
  size_t begin = 0;
  size_t end = 0;
  std::string replacement;
};

/// Sorts the secrets, and joins those that overlap. The first one gives the replacement.
void join_overlaps(std::vector<Secret>& secrets);

/// Returns the text without its secrets, which are sorted and do not overlap. If a replacement would make the result
/// longer than `size_max`, it is cut to the size of its secret, also in `secrets`.
std::string replace(ByteView text, std::vector<Secret>& secrets, size_t size_max);

/// Returns the place of an extent after replace(). The result includes the replacements of the secrets that it cuts.
Extent after_replace(Extent extent, const std::vector<Secret>& secrets);

/// Returns the parts of `secrets` that `replaced` has left of the same text, at their new places.
std::vector<Secret> remainders(const std::vector<Secret>& secrets, const std::vector<Secret>& replaced);

/// Returns the secrets of a text that lead to `result` in one step, as `earlier` and then `later` did in two.
std::vector<Secret> compose(const std::vector<Secret>& earlier, const std::vector<Secret>& later, ByteView result);

}  // namespace ph::filter

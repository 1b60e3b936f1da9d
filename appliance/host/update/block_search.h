// Finds blocks by their sums at any offset of a base, with a rolling checksum as rsync and zsync do.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "host/update/reuse.h"

namespace ph::update {

/// Returns an offset in `base` for each of `wanted` that it has. Reads the base once, a MiB at a time, and leaves out
/// what cannot be read.
std::vector<std::optional<uint64_t>> search_blocks(std::span<const BlockSum> wanted, const BasePart& base);

}  // namespace ph::update

// Reads and cuts the blocks of a packed batch (port::Batch::packed, link::Events::packed). Each entry is a varint with
// its number of positions, then a sized encoded block (codec/event/block.h). The first one begins at the batch's first
// position.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/coding.h"

namespace ph::link {

/// Calls visit(first, last, Slice encoded block) for each entry, in order. Returns false if the bytes do not have
/// exactly the positions [first, last); entries before the fault have been visited.
template <class Visit>
bool for_each_block(const Slice& packed, uint64_t first, uint64_t last, Visit&& visit) {
  Reader in(packed.view());
  while (!in.at_end()) {
    uint64_t span = in.varint();
    ByteView bytes = in.sized();
    if (!in.ok() || span == 0 || span > last - first) return false;
    visit(first, first + span, packed.sub(static_cast<size_t>(bytes.data() - packed.data()), bytes.size()));
    first += span;
  }
  return in.ok() && first == last;
}

/// A block with its positions.
struct PlacedBlock {
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t events = 0;
  Slice block;
};
/// Returns the blocks of a batch that intersect [first, last). A block of lines is cut at the end of the range if that
/// is a line end; other blocks are returned whole. A block that cannot be decoded counts no events.
std::vector<PlacedBlock> blocks_within(const Slice& packed, uint64_t batch_first, uint64_t batch_last, uint64_t first,
                                       uint64_t last);

struct PackedPart {
  uint64_t events = 0;
  Slice packed;
};
/// Returns the entries of [first, last) as a batch. It shares the bytes unless a block must be cut. Returns nullopt if
/// a block cannot be cut at an end of the range.
std::optional<PackedPart> cut_packed(const Slice& packed, uint64_t batch_first, uint64_t batch_last, uint64_t first,
                                     uint64_t last);

/// Returns true if `has` is true for a block of the batch.
bool any_block(const Slice& packed, bool (*has)(ByteView encoded));

/// Returns the last position at which the batch can be cut so that the first part has at most `bytes`: between blocks
/// or at a line end. Returns nullopt if there is none.
std::optional<uint64_t> cut_point(const Slice& packed, uint64_t first, uint64_t last, size_t bytes);

}  // namespace ph::link

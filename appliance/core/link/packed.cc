#include "core/link/packed.h"

#include <algorithm>

#include "codec/event/block.h"
#include "codec/event/line_table.h"

namespace ph::link {
namespace {

/// Returns the part of a block of lines at positions [first, last); nullopt if it cannot be cut there.
std::optional<event::Block> part_of(const event::Block& block, const PlacedBlock& at, uint64_t first, uint64_t last) {
  if (block.atomic() || block.id.last - block.id.first != at.last - at.first) return std::nullopt;
  first += block.id.first - at.first;
  last += block.id.first - at.first;
  if (!event::offset_at(block, first) || !event::offset_at(block, last)) return std::nullopt;
  return event::cut(block, first, last);
}

}  // namespace

bool any_block(const Slice& packed, bool (*has)(ByteView encoded)) {
  for (Reader in(packed.view()); !in.at_end();) {
    in.varint();
    if (has(in.sized())) return true;
  }
  return false;
}

std::vector<PlacedBlock> blocks_within(const Slice& packed, uint64_t batch_first, uint64_t batch_last, uint64_t first,
                                       uint64_t last) {
  std::vector<PlacedBlock> out;
  for_each_block(packed, batch_first, batch_last, [&](uint64_t from, uint64_t to, const Slice& bytes) {
    if (to <= first || from >= last) return;
    PlacedBlock placed{from, to, 0, bytes};
    auto block = event::decode(bytes);
    if (block) {
      placed.events = block->events;
      uint64_t begin = std::max(from, first), end = std::min(to, last);
      if (begin > from || end < to) {
        if (auto part = part_of(*block, placed, begin, end))
          placed = {begin, end, part->events, Slice(event::encode(*part))};
      }
    }
    out.push_back(std::move(placed));
  });
  return out;
}

std::optional<PackedPart> cut_packed(const Slice& packed, uint64_t batch_first, uint64_t batch_last, uint64_t first,
                                     uint64_t last) {
  std::vector<PlacedBlock> blocks = blocks_within(packed, batch_first, batch_last, first, last);
  if (blocks.empty() || blocks.front().first != first || blocks.back().last != last) return std::nullopt;
  PackedPart part;
  for (const PlacedBlock& b : blocks) part.events += b.events;
  // Whole entries are contiguous in the bytes of the batch; a cut block gets new bytes.
  std::optional<size_t> from, to;
  size_t offset = 0, whole = 0;
  for_each_block(packed, batch_first, batch_last, [&](uint64_t begin, uint64_t end, const Slice& bytes) {
    size_t entry = offset;
    offset = static_cast<size_t>(bytes.data() - packed.data()) + bytes.size();
    if (begin < first || end > last) return;
    if (!from) from = entry;
    to = offset;
    ++whole;
  });
  if (whole == blocks.size()) {
    part.packed = packed.sub(*from, *to - *from);
    return part;
  }
  std::string bytes;
  for (const PlacedBlock& b : blocks) {
    put_varint(bytes, b.last - b.first);
    put_sized(bytes, b.block.view());
  }
  part.packed = Slice(std::move(bytes));
  return part;
}

std::optional<uint64_t> cut_point(const Slice& packed, uint64_t first, uint64_t last, size_t bytes) {
  constexpr size_t kGrowth = 16;  // of a header whose numbers changed
  uint64_t at = first;
  size_t used = 0;
  bool over = false;
  for_each_block(packed, first, last, [&](uint64_t from, uint64_t to, const Slice& encoded) {
    if (over) return;
    const size_t end = static_cast<size_t>(encoded.data() - packed.data()) + encoded.size();
    if (end <= bytes) {
      at = to;
      used = end;
      return;
    }
    over = true;
    auto block = event::decode(encoded);
    if (!block || block->atomic() || block->id.last - block->id.first != to - from) return;
    // A part has only a part of the table, so the table counts in proportion to the lines.
    const size_t lines = block->payload.size();
    const size_t body =
        block->table ? event::split(encoded.view()).value_or(event::Parts{.payload = encoded.view()}).payload.size()
                     : lines;
    const size_t around = end - used - body + kGrowth;
    if (bytes - used <= around) return;
    const size_t line_end = block->payload.view().substr(0, (bytes - used - around) * lines / body).rfind('\n');
    if (line_end != ByteView::npos) at = from + (event::position_at(*block, line_end + 1) - block->id.first);
  });
  if (at <= first || at >= last) return std::nullopt;
  return at;
}

}  // namespace ph::link

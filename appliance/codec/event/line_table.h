// LineTable: the positions, the own time and the fields of each event in a block of lines (docs/event_details.md).
// With it, events whose size differs from that of their source bytes can share a block. Pure.
//
// Encoding (varints; "sized" = length, then bytes). The size of a line follows from the payload of the block:
//   number of field sets, then each sized: pairs of a sized name and a sized value
//   for each line:
//     number of its field set << 1 | 1 if it has a time. Sets count from 1, and 0 stands for no fields
//     zigzag of the number of its positions minus its size
//     with a time: zigzag of its nanoseconds minus those of the previous time, or minus 0; modulo 2^64
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/coding.h"
#include "base/limits.h"
#include "codec/event/block.h"

namespace ph::event {

/// Limits the memory for a table from a peer. A block of limits::kBlockBytesMax cannot have more lines.
inline constexpr size_t kTableLinesMax = limits::kBlockBytesMax;

/// Limits a table whose positions are not bytes, because cut_into_runs() makes a block of each line.
inline constexpr size_t kResizedLinesMax = 4096;

/// Appends a field to an encoded set, unless its value is empty.
inline void put_field(std::string& fields, ByteView name, ByteView value) {
  if (value.empty()) return;
  put_sized(fields, name);
  put_sized(fields, value);
}

/// Calls visit(name, value) for each field of an encoded set. Both can be any bytes, because peers send them.
template <class Visit>
void for_each_field(ByteView fields, const Visit& visit) {
  for (Reader in(fields); in.ok() && !in.at_end();) {
    const ByteView name = in.sized(), value = in.sized();
    if (in.ok()) visit(name, value);
  }
}

/// Returns an empty text if the set lacks the field.
ByteView field_value(ByteView fields, ByteView name);

/// The parts of an event other than its bytes.
struct Details {
  std::optional<int64_t> time_ns{};  // since the epoch. A table keeps only positive times
  ByteView fields{};                 // of put_field()
  bool operator==(const Details&) const = default;
};

class LineTable {
 public:
  /// Adds a line of `size` bytes, with its newline, that has `span` positions.
  void add(size_t size, uint64_t span, const Details& details);
  /// Adds the lines [first, last) of another table.
  void add(const LineTable& other, size_t first, size_t last);

  /// Removes all lines, and keeps their memory.
  void clear();

  size_t lines() const { return rows_.size() - 1; }
  /// Return the beginning of a line in the payload, and among the positions of the block; for lines(), the end.
  size_t offset(size_t line) const { return rows_[line].offset; }
  uint64_t position(size_t line) const { return rows_[line].position; }
  /// Returns true if a line has another number of positions than of bytes.
  bool resized(size_t line) const { return position(line + 1) - position(line) != offset(line + 1) - offset(line); }
  /// The result is valid until the table changes.
  Details details(size_t line) const;

  /// Return the first line that begins at this place or later.
  size_t line_at_offset(size_t offset) const;
  size_t line_at_position(uint64_t position) const;

  /// Returns true if each line has one position for each of its bytes, as in a block without a table.
  bool positions_are_bytes() const { return positions_are_bytes_; }
  /// Returns true if any line has a time or a field.
  bool has_details() const { return has_details_; }
  /// Returns about the bytes of memory that the table uses.
  size_t memory() const { return rows_.size() * sizeof(Row) + set_memory_; }

  void encode(std::string& out) const;
  /// Returns nullopt unless `encoded` describes exactly the lines of `payload`.
  static std::optional<LineTable> decode(ByteView encoded, ByteView payload);

 private:
  struct Row {
    uint32_t offset = 0;
    uint32_t set = 0;  // index in `sets_` plus 1; 0: no fields
    uint64_t position = 0;
    int64_t time_ns = 0;  // 0: none
  };
  uint32_t number_of(ByteView fields);
  void add_row(size_t size, uint64_t span, uint32_t set, int64_t time_ns);

  std::vector<Row> rows_{Row{}};  // the last one has only the end
  std::vector<std::string> sets_;
  std::map<std::string, uint32_t, std::less<>> numbers_;  // of the sets that add() has made
  size_t set_memory_ = 0;
  bool positions_are_bytes_ = true;
  bool has_details_ = false;
};

/// Returns the details of the event at `offset` in the payload. They are valid for as long as the block.
inline Details details_at(const Block& block, size_t offset) {
  return block.table ? block.table->details(block.table->line_at_offset(offset)) : Details{};
}

/// Cuts a block with a table into runs of lines whose positions are bytes, and each other line alone.
std::vector<Block> cut_into_runs(const Block& block);

}  // namespace ph::event

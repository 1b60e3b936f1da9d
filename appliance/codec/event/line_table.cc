#include "codec/event/line_table.h"

#include <algorithm>
#include <utility>

#include "base/result.h"

namespace ph::event {

ByteView field_value(ByteView fields, ByteView name) {
  ByteView out;
  for_each_field(fields, [&](ByteView each, ByteView value) {
    if (each == name) out = value;
  });
  return out;
}

uint32_t LineTable::number_of(ByteView fields) {
  if (fields.empty()) return 0;
  const uint32_t previous = lines() > 0 ? rows_[lines() - 1].set : 0;
  if (previous != 0 && sets_[previous - 1] == fields) return previous;
  if (const auto known = numbers_.find(fields); known != numbers_.end()) return known->second;
  sets_.emplace_back(fields);
  set_memory_ += 2 * (sizeof(std::string) + fields.size());
  return numbers_.emplace(fields, static_cast<uint32_t>(sets_.size())).first->second;
}

void LineTable::add_row(size_t size, uint64_t span, uint32_t set, int64_t time_ns) {
  Row& row = rows_.back();
  PH_ASSERT(size > 0 && span > 0 && size <= UINT32_MAX - row.offset, "a line has bytes and positions");
  row.set = set;
  row.time_ns = std::max<int64_t>(time_ns, 0);
  positions_are_bytes_ = positions_are_bytes_ && size == span;
  has_details_ = has_details_ || set != 0 || time_ns > 0;
  rows_.push_back({.offset = static_cast<uint32_t>(row.offset + size), .position = row.position + span});
}

void LineTable::add(size_t size, uint64_t span, const Details& details) {
  add_row(size, span, number_of(details.fields), details.time_ns.value_or(0));
}

void LineTable::add(const LineTable& other, size_t first, size_t last) {
  for (size_t line = first; line < last; ++line)
    add(other.offset(line + 1) - other.offset(line), other.position(line + 1) - other.position(line),
        other.details(line));
}

void LineTable::clear() {
  rows_.assign(1, Row{});
  sets_.clear();
  numbers_.clear();
  set_memory_ = 0;
  positions_are_bytes_ = true;
  has_details_ = false;
}

Details LineTable::details(size_t line) const {
  const Row& row = rows_[line];
  return {row.time_ns != 0 ? std::optional(row.time_ns) : std::nullopt,
          row.set != 0 ? ByteView(sets_[row.set - 1]) : ByteView()};
}

size_t LineTable::line_at_offset(size_t offset) const {
  // Outputs ask for each line in turn, and a search would cost them more than the line. The hint is always checked.
  thread_local size_t hint = 0;
  for (const size_t line : {hint, hint + 1})
    if (line < rows_.size() && rows_[line].offset == offset) return hint = line;
  const auto before = [offset](const Row& row) { return row.offset < offset; };
  return hint = static_cast<size_t>(std::partition_point(rows_.begin(), rows_.end() - 1, before) - rows_.begin());
}

size_t LineTable::line_at_position(uint64_t position) const {
  const auto before = [position](const Row& row) { return row.position < position; };
  return static_cast<size_t>(std::partition_point(rows_.begin(), rows_.end() - 1, before) - rows_.begin());
}

void LineTable::encode(std::string& out) const {
  put_varint(out, sets_.size());
  for (const std::string& set : sets_) put_sized(out, set);
  int64_t time = 0;
  for (size_t line = 0; line < lines(); ++line) {
    const Row &row = rows_[line], &next = rows_[line + 1];
    put_varint(out, uint64_t{row.set} << 1 | (row.time_ns != 0 ? 1U : 0U));
    put_varint(out, zigzag(static_cast<int64_t>(next.position - row.position - (next.offset - row.offset))));
    if (row.time_ns != 0) put_varint(out, zigzag(row.time_ns - std::exchange(time, row.time_ns)));
  }
}

std::optional<LineTable> LineTable::decode(ByteView encoded, ByteView payload) {
  Reader in(encoded);
  LineTable out;
  const uint64_t sets = in.varint(), lines = count_newlines(payload);
  if (sets > lines || lines > encoded.size() / 2 || lines > kTableLinesMax || !payload.ends_with('\n') ||
      payload.size() > UINT32_MAX)
    return std::nullopt;
  while (out.sets_.size() < sets) out.set_memory_ += sizeof(std::string) + out.sets_.emplace_back(in.sized()).size();
  out.rows_.reserve(lines + 1);
  uint64_t time = 0, field_bytes = 0;
  while (!payload.empty()) {
    const size_t size = payload.find('\n') + 1;
    payload.remove_prefix(size);
    const uint64_t head = in.varint(), span = size + static_cast<uint64_t>(unzigzag(in.varint()));
    const bool has_time = (head & 1) != 0;
    if (has_time) time += static_cast<uint64_t>(unzigzag(in.varint()));
    if (head >> 1 > sets || span == 0 || span > UINT64_MAX - out.rows_.back().position) return std::nullopt;
    if (head >> 1 != 0) field_bytes += out.sets_[(head >> 1) - 1].size();
    out.add_row(size, span, static_cast<uint32_t>(head >> 1), has_time ? static_cast<int64_t>(time) : 0);
  }
  // Outputs repeat the fields for each line.
  constexpr uint64_t kFieldBytesMax = 4 * limits::kFrameMax;
  if (!in.ok() || !in.at_end() || field_bytes > kFieldBytesMax ||
      (!out.positions_are_bytes_ && lines > kResizedLinesMax))
    return std::nullopt;
  return out;
}

std::vector<Block> cut_into_runs(const Block& block) {
  const LineTable& table = *block.table;
  if (table.positions_are_bytes() || table.lines() == 1) return {block};
  std::vector<Block> out;
  for (size_t first = 0, last = 1; first < table.lines(); first = last++) {
    while (!table.resized(first) && last < table.lines() && !table.resized(last)) ++last;
    out.push_back(cut(block, block.id.first + table.position(first), block.id.first + table.position(last)));
  }
  return out;
}

}  // namespace ph::event

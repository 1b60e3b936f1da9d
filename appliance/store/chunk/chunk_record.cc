#include "store/chunk/chunk_record.h"

#include <bit>
#include <utility>

#include "base/coding.h"
#include "base/stored_records.h"
#include "store/chunk/category_entry.h"

namespace ph::chunk {
namespace {

constexpr uint8_t kChunkRecordVersion = stored::version("chunk_record");
constexpr uint8_t kChunkMarksVersion = stored::version("chunk_marks");
constexpr uint64_t kRecordedMsMax = uint64_t{1} << 48;  // sums of such times do not overflow
constexpr size_t kPageKeyBytes = 16;                    // date, counter and offset

}  // namespace

uint32_t ChunkRecord::mark_before(const Position& position) const {
  uint32_t out = mark;
  for (const LaterMark& later : later_marks)
    if (Position{name, later.offset} < position) out = later.mark;
  return out;
}

std::string encode_record(const ChunkRecord& record) {
  std::string out;
  put_fixed(out, record.later_marks.empty() ? kChunkRecordVersion : kChunkMarksVersion);
  put_varint(out, record.mark);
  for (const auto time : {record.earliest.time_since_epoch(), record.latest - record.earliest, record.interval})
    put_varint(out, static_cast<uint64_t>(time.count()));
  put_varint(out, record.previous.chunk.date);
  put_varint(out, record.previous.chunk.counter);
  put_varint(out, record.previous.offset);
  put_varint(out, record.unsynced_from);
  if (!record.later_marks.empty()) put_varint(out, record.later_marks.size());
  uint64_t offset = 0;
  for (const ChunkRecord::LaterMark& later : record.later_marks) {
    put_varint(out, later.offset - std::exchange(offset, later.offset));
    put_varint(out, later.mark);
  }
  return out;
}

std::optional<ChunkRecord> decode_record(ChunkName name, ByteView bytes) {
  Reader in(bytes);
  const auto version = in.fixed<uint8_t>();
  if (version != kChunkRecordVersion && version != kChunkMarksVersion) return std::nullopt;
  const auto time = [&in] { return std::chrono::milliseconds(in.varint() % kRecordedMsMax); };
  ChunkRecord out{.name = name, .mark = static_cast<uint32_t>(in.varint())};
  out.earliest = WallTime(time());
  out.latest = out.earliest + time();
  out.interval = time();
  out.previous.chunk.date = static_cast<uint32_t>(in.varint());
  out.previous.chunk.counter = static_cast<uint32_t>(in.varint());
  out.previous.offset = in.varint();
  out.unsynced_from = in.varint();
  const uint64_t count = version == kChunkMarksVersion ? in.varint() : 0;
  if (count > ChunkRecord::kLaterMarksMax) return std::nullopt;
  for (uint64_t offset = 0; out.later_marks.size() < count;) {
    offset += in.varint();
    const uint64_t mark = in.varint();
    if (mark > PositionText::kMarkMax) return std::nullopt;
    out.later_marks.push_back({offset, static_cast<uint32_t>(mark)});
  }
  if (!in.ok() || !in.at_end() || out.mark > PositionText::kMarkMax) return std::nullopt;
  return out;
}

std::string ChunkRecords::key(ChunkName name) const {
  std::string out = prefix();
  put_fixed(out, std::byteswap(name.date));
  put_fixed(out, std::byteswap(name.counter));
  return out;
}

std::string ChunkRecords::page_key(ChunkName name, uint64_t end) const {
  std::string out = key(name);
  put_key(out, end);
  return out;
}

Result<uint32_t> ChunkRecords::mark_before(const ChunkRecord& record, const Position& position) const {
  uint32_t out = record.mark_before(position);
  if (record.later_marks.empty() || Position{record.name, record.later_marks.front().offset} < position) return out;
  const std::string first = page_key(record.name, position.offset + (position.inflated > 0 ? 1 : 0));
  PH_TRY(store_.scan_from(key(record.name), first, [&](ByteView, ByteView value) {
    if (const auto page = decode_record(record.name, value)) out = page->mark_before(position);
    return false;
  }));
  return out;
}

Result<> ChunkRecords::remove(ChunkName name, port::WriteBatch& entries) const {
  return store_.scan(key(name), [&entries](ByteView found, ByteView) {
    entries.remove(std::string(found));
    return true;
  });
}

Result<std::optional<ChunkRecord>> ChunkRecords::find(ChunkName name) const {
  PH_ASSIGN(const auto value, store_.get(key(name)));
  return value ? decode_record(name, *value) : std::nullopt;
}

Result<std::optional<ChunkRecord>> ChunkRecords::first_from(ChunkName name) const {
  PH_ASSIGN(auto out, find(name));  // cheaper than a scan
  if (out) return out;
  PH_TRY(scan(name, [&out](const ChunkRecord& record) {
    out = record;
    return false;
  }));
  return out;
}

std::string ChunkRecords::prefix() const {
  return stored::prefix("chunk_record") + category_ + "/";
}

Result<> ChunkRecords::scan(ChunkName name, const std::function<bool(const ChunkRecord&)>& visit) const {
  const std::string own = prefix();
  return store_.scan_from(own, key(name), [&](ByteView found, ByteView value) {
    if (found.size() == own.size() + kPageKeyBytes) return true;
    Reader in(found.substr(own.size()));
    const auto record =
        decode_record({std::byteswap(in.fixed<uint32_t>()), std::byteswap(in.fixed<uint32_t>())}, value);
    if (record && in.ok()) return visit(*record);
    if (value.starts_with(static_cast<char>(kChunkMarksVersion)))
      stored::skipping("chunk_marks", found);
    else
      stored::skipping("chunk_record", found);
    return true;
  });
}

/// Reads the entry first: if the sink begins the chunk meanwhile, its record has the answer.
Result<std::optional<Position>> ChunkRecords::end_before(ChunkName name) const {
  PH_ASSIGN(const auto value, store_.get(category_key(category_)));
  const CategoryEntry entry = decode_entry(value.value_or("")).value_or(ChunkEntry{});
  Position end;
  if (const auto* const chunks = std::get_if<ChunkEntry>(&entry)) end = {chunks->last.name, chunks->last.size};
  PH_ASSIGN(const auto next, first_from(name));
  if (next) end = next->previous;
  return end.chunk && end.chunk < name ? std::optional(end) : std::nullopt;
}

}  // namespace ph::chunk

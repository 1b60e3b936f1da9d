#include "store/chunk/context_reader.h"

#include <algorithm>

#include "base/saved_text.h"
#include "base/stored_records.h"
#include "store/chunk/chunk_reader.h"
#include "store/chunk/context_place.h"

namespace ph::chunk {

/// One call of read(). Its functions fail with chunk.damaged if the context does not fit the chunk.
class ContextReader::Pass {
 public:
  Pass(ContextReader& reader, const CommittedChunks& chunks, const CommittedChunk& chunk, Position& at, Found& to)
      : reader_(reader), chunk_(chunk), bytes_(chunks, chunk, reader.member_), at_(at), to_(to) {}

  Result<> read(port::File& context) {
    while (at_ < chunk_.end() && !to_.full()) {
      PH_ASSIGN(const ByteView start, window_.read(context, reader_.frame_offset_, FrameHead::kBytesMax));
      if (start.empty()) return {};
      const auto head = FrameHead::peek(start);
      if (!head) return fail(errors::damaged);
      head_ = *head;
      if (at_ < position(head_.line_bytes)) PH_TRY(read_frame(context));
      if (at_ >= position(head_.line_bytes)) reader_.frame_offset_ += head_.size;
    }
    return {};
  }

 private:
  /// Returns the position behind so many bytes of the frame's lines.
  Position position(uint64_t bytes) const {
    if (bytes == head_.line_bytes && head_.end > 0) return {chunk_.name, head_.end};
    if (compressed_) return {chunk_.name, head_.offset, head_.before + bytes};
    return {chunk_.name, head_.offset + head_.before + bytes};
  }

  Result<> read_frame(port::File& context) {
    PH_ASSIGN(const ByteView frame, window_.read(context, reader_.frame_offset_, head_.size));
    to_.examined += frame.size();
    auto records = FrameRecords::open(frame);
    if (!records || at_ < position(0) || position(head_.line_bytes) > chunk_.end()) return fail(errors::damaged);
    if (!reader_.selector_.may_match(head_.times)) at_ = position(head_.line_bytes);
    // Each call reads a record, or else a large frame would use up each batch.
    const Position from = at_;
    for (uint64_t begin = 0; at_ < position(head_.line_bytes) && (at_ == from || !to_.full());) {
      const auto record = records->next();
      if (!record || record->line_bytes > head_.line_bytes - begin || record->line_bytes > ChunkReader::kLineMax)
        return fail(errors::damaged);
      if (at_ < position(begin + record->line_bytes)) PH_TRY(read_block(*record, begin));
      begin += record->line_bytes;
    }
    return {};
  }

  Result<> read_block(const ContextRecord& record, uint64_t begin) {
    const Selector& selector = reader_.selector_;
    const bool timely = selector.may_match(record.times);
    const auto context = timely ? record.context() : std::nullopt;
    if (timely && !context) return fail(errors::damaged);
    if (!context || !selector.may_match(*context, record.names)) {
      at_ = position(begin + record.line_bytes);
      return {};
    }
    PH_ASSIGN(const ByteView lines, bytes_.read(head_.offset, head_.before + begin, record.line_bytes));
    to_.examined += lines.size();
    if (!lines.ends_with('\n')) return fail(errors::damaged);
    const bool fits = crc32c(lines) == record.checksum;
    if (!fits && compressed_) return fail(errors::damaged);  // only the end of the member would show its damage
    const auto table = fits && !record.table.empty() ? event::LineTable::decode(record.table, lines) : std::nullopt;
    const bool described = fits && (table || record.table.empty());
    to_.met_bare_lines = to_.met_bare_lines || !described;
    add_lines(lines, begin, described ? &*context : nullptr, table ? &*table : nullptr);
    return {};
  }

  void add_lines(ByteView lines, uint64_t begin, const BlockContext* context, const event::LineTable* table) {
    Selector& selector = reader_.selector_;
    to_.printer.next_block();
    size_t index = 0;
    for (ByteView rest = lines; !rest.empty(); ++index) {
      const bool is_new = position(begin + lines.size() - rest.size()) >= at_;
      const StoredEvent event{take_line(rest), context, table ? table->details(index) : ph::event::Details{}};
      at_ = std::max(at_, position(begin + lines.size() - rest.size()));
      if (!is_new) continue;
      if ((!context && !selector.admits_bare_lines()) || !selector.matches(event)) continue;
      to_.printer.add(event);
      ++to_.events;
      if (to_.text.size() >= to_.wanted) return;
    }
  }

  ContextReader& reader_;
  const CommittedChunk& chunk_;
  const bool compressed_ = compression_of(chunk_.file) != Compression::none;
  BlockBytes bytes_;
  Position& at_;
  Found& to_;
  FileWindow window_;
  FrameHead head_;
};

Result<> ContextReader::read(const CommittedChunks& chunks, const CommittedChunk& chunk, Position& at, Found& to) {
  if (chunk.file != file_) {
    file_ = chunk.file;
    frame_offset_ = ContextSummary::kBytes;
    unfit_ = false;
    member_ = {};
  }
  if (unfit_ || place_.context_directory.empty()) return {};
  const std::string path = context_path(place_.context_directory, place_.category, chunk.file);
  const auto context = place_.files.open(path, port::OpenMode::read);
  if (!context)
    return context.error().code == port::file_errors::not_found ? Result<>() : std::unexpected(context.error());
  std::string first(ContextSummary::kBytes, '\0');
  PH_TRY((*context)->read_at(0, first.data(), first.size()));
  const auto summary = ContextSummary::decode(first);
  if (summary && summary->end >= chunk.end_offset && !selector_.may_match(*summary)) at = chunk.end();
  Result<> outcome = Pass(*this, chunks, chunk, at, to).read(**context);
  if (outcome || outcome.error().code == port::file_errors::not_found) return {};  // the next batch finds the gap
  if (outcome.error().code != errors::damaged) return outcome;
  stored::skipping("chunk_context", path);
  unfit_ = true;
  return {};
}

void ContextReader::add_bare(ByteView lines, Found& to) {
  to.examined += lines.size();
  while (!lines.empty()) {
    const StoredEvent event{take_line(lines)};
    if (!selector_.matches(event)) continue;
    to.printer.add(event);
    ++to.events;
  }
}

}  // namespace ph::chunk

#include "store/chunk/chunk_reader.h"

#include <algorithm>

#include "store/chunk/section.h"

namespace ph::chunk {
namespace {

constexpr size_t kReadBytesMin = 4096;
constexpr std::chrono::minutes kBackdatedMin{1};

/// Appends `size` bytes of the file. Errors: file.*, also if another program has truncated it.
Result<> append_from(port::File& file, uint64_t offset, size_t size, std::string& to) {
  const size_t before = to.size();
  Result<size_t> got;
  to.resize_and_overwrite(before + size, [&](char* bytes, size_t) {
    got = file.read_at(offset, bytes + before, size);
    return before + got.value_or(0);
  });
  if (!got) return std::unexpected(std::move(got).error());
  return *got == size ? Result<>() : fail(port::file_errors::failed, "a chunk was truncated while it was read");
}

/// Returns a name before which all chunks are older than `since`; no name if none is found. Times of chunks need not
/// ascend, but the first chunk of a date was begun when the clock was later than ever before.
Result<ChunkName> first_of_earlier_day(const CommittedChunks& chunks, const std::string& category, WallTime since) {
  constexpr int kDaysBack = 366;
  for (int back = -1; back < kDaysBack; ++back) {  // the local date can be ahead of UTC
    const ChunkName name{date_of(since - back * 24h, true), 1};
    for (const Compression how : kCompressions) {
      PH_ASSIGN(const auto found, chunks.find(to_file_name(category, name, how)));
      if (found && found->written_at < since && date_of(found->written_at + 14h, true) >= name.date) return name;
    }
  }
  return ChunkName{};
}

}  // namespace

Result<LineBatch> ChunkReader::next(size_t bytes) {
  PH_ASSIGN(const CommittedChunks chunks, CommittedChunks::open(place_));
  if (!range_.follow && !last_) last_ = chunks.end();
  if (before_since() && at_ == range_.after) {
    PH_ASSIGN(const ChunkName first, first_of_earlier_day(chunks, place_.category, *range_.since));
    move_to(std::max(at_, Position{first}));
  }
  LineBatch out;
  Found found(range_.form, out.lines, bytes);
  const bool selects = range_.form != EventForm::line || !range_.selection.empty();
  for (size_t count = 0; count < kChunksOfBatchMax && !out.at_end; ++count) {
    PH_ASSIGN(const auto chunk, next_chunk(chunks, out));
    PH_ASSIGN(const auto gap, gap_before(chunks, chunk));
    if (gap) {
      if (!out.lines.empty()) break;
      out.gap = gap;
      gap_until_ = gap->until;
      // A missing directory may return with its file system, so a consumer must not confirm its lines.
      out.at_end = chunks.directory() == nullptr;
      if (!out.at_end) move_to(gap->until);
      break;
    }
    out.at_end = !chunk;
    if (!chunk) break;
    PH_ASSIGN(const Choice choice, choose(*chunk));
    out.at_end = choice == Choice::end;
    if (choice != Choice::read) continue;
    if (found.full()) break;
    PH_TRY(selects ? read_selected(chunks, *chunk, found, out) : read_chunk(chunks, *chunk, bytes, out));
    if (at_ < chunk->end()) break;
  }
  out.events = selects ? found.events : count_newlines(out.lines);
  out.met_bare_lines = found.met_bare_lines && context_.selector().needs_context();
  out.end = at_;
  return out;
}

/// Returns the chunk of the position, if it has further bytes, or else the next one in the range.
Result<std::optional<CommittedChunk>> ChunkReader::next_chunk(const CommittedChunks& chunks, LineBatch& to) {
  if (last_ && at_ >= *last_) return std::nullopt;
  PH_ASSIGN(auto chunk, chunks.first_from(at_.chunk));
  if (chunk && chunk->end() <= at_) {
    // A repacked chunk whose end is damaged seems to end before its positions. So does an intact chunk from which a
    // power cut has taken unacknowledged lines.
    if (chunk->closed && chunk->end_offset < at_.offset && compression_of(chunk->file) != Compression::none) {
      PH_ASSIGN(const auto file, chunks.read(*chunk));
      PH_ASSIGN(const bool intact, is_as_written(*file, compression_of(chunk->file)));
      if (!intact) to.damaged.push_back(chunk->file);
      move_to({next_name(at_.chunk, 0)});
    }
    PH_ASSIGN(chunk, chunks.first_from(next_name(chunk->name, 0)));
  }
  if (!chunk || (last_ && Position{chunk->name} >= *last_)) return std::nullopt;
  if (last_ && chunk->name == last_->chunk) chunk->end_offset = std::min(chunk->end_offset, last_->offset);
  return chunk;
}

/// Returns the deleted lines between the position and `next`, or else the end of the range.
Result<std::optional<LineGap>> ChunkReader::gap_before(const CommittedChunks& chunks,
                                                       const std::optional<CommittedChunk>& next) const {
  if (next && next->name == at_.chunk) return std::nullopt;
  std::optional<Position> end = chunks.end_of_lines();
  if (next) {
    PH_ASSIGN(end, records_.end_before(next->name));
  } else if (last_ && end > last_) {  // lines have come since the first batch
    PH_ASSIGN(end, last_->offset > 0 ? last_ : records_.end_before(last_->chunk));
  }
  if (end ? *end <= std::max(at_, gap_until_) : !next || !at_.chunk) return std::nullopt;
  PH_ASSIGN(const auto present, chunks.find(at_.chunk));
  // A compressed chunk that ends early is reported as damaged, unless another program has compressed it.
  if (end && present && end->chunk == at_.chunk && compression_of(present->file) != Compression::none)
    return std::nullopt;
  if (!end && present && next->name == next_name(at_.chunk, next->name.date)) return std::nullopt;
  const LineGap gap{at_, end ? *end : Position{next->name}, end.has_value()};
  PH_ASSIGN(const bool wanted, in_range(gap));
  return wanted ? std::optional(gap) : std::nullopt;
}

Result<bool> ChunkReader::in_range(const LineGap& gap) const {
  if (before_since()) {
    PH_ASSIGN(const auto last, records_.find(gap.until.chunk));
    if (!gap.certain || !last || last->latest < *range_.since) return false;
  } else if (!gap.after.chunk && !range_.expects_all) {
    return false;
  }
  if (!range_.until) return true;
  PH_ASSIGN(const auto first, records_.first_from({gap.after.chunk.date, gap.after.chunk.counter + 1}));
  return !first || first->previous > gap.after || first->earliest <= *range_.until;
}

/// Compares a chunk with the times of the range. Moves the position if the chunk is skipped.
Result<ChunkReader::Choice> ChunkReader::choose(const CommittedChunk& chunk) {
  if (!before_since() && !range_.until) return Choice::read;
  PH_ASSIGN(const ChunkRecord times, times_of(chunk));
  if (before_since() && times.latest < *range_.since) {
    move_to(chunk.end());
    return Choice::skipped;
  }
  if (!range_.until || at_ > Position{chunk.name} || times.earliest <= *range_.until) {
    range_.since_reached = true;
    return Choice::read;
  }
  // If the clock was ahead for a while, later chunks are in the range again.
  ChunkName again;
  PH_TRY(records_.scan({chunk.name.date, chunk.name.counter + 1}, [&](const ChunkRecord& later) {
    if (later.earliest <= range_.until && later.latest >= range_.since) again = later.name;
    return !again;
  }));
  if (!again || (last_ && Position{again} >= *last_)) return Choice::end;
  move_to({again});
  return Choice::skipped;
}

/// A copy or a recovery advances the time of a file, so the record applies. Only an operator sets that time back.
Result<ChunkRecord> ChunkReader::times_of(const CommittedChunk& chunk) const {
  PH_ASSIGN(const auto record, records_.first_from(chunk.name));
  if (record && record->name == chunk.name && chunk.written_at + kBackdatedMin >= record->earliest) return *record;
  const auto interval = record ? record->interval : std::chrono::ceil<std::chrono::milliseconds>(range_.chunk_interval);
  return ChunkRecord{.earliest = chunk.written_at - interval, .latest = chunk.written_at};
}

Result<> ChunkReader::read_chunk(const CommittedChunks& chunks, const CommittedChunk& chunk, size_t bytes,
                                 LineBatch& to) {
  if (chunk.name != at_.chunk) move_to({chunk.name});
  auto file = chunks.read(chunk);
  if (!file && file.error().code == port::file_errors::not_found) return {};  // the next batch finds its successor
  if (!file) return std::unexpected(std::move(file).error());
  const Compression how = compression_of(chunk.file);
  PH_ASSIGN(const auto repacked, former_size(**file, how));  // it may have been replaced since it was found
  Result<> outcome = how == Compression::none ? copy_lines(**file, chunk.end_offset, bytes, to.lines)
                     : repacked               ? unpack_lines(**file, chunk, bytes, to.lines)
                                              : inflate_lines(**file, chunk, bytes, to.lines);
  if (outcome || outcome.error().code != errors::damaged) return outcome;
  to.damaged.push_back(chunk.file);
  move_to(chunk.end());
  return {};
}

/// Lines without a context have no origin and no topic. Their own time is taken to be that of their chunk.
Result<> ChunkReader::read_selected(const CommittedChunks& chunks, const CommittedChunk& chunk, Found& found,
                                    LineBatch& to) {
  Position at = std::max(at_, Position{chunk.name});
  PH_TRY(context_.read(chunks, chunk, at, found));
  if (at != at_) move_to(at);
  if (at_ >= chunk.end() || found.full()) return {};
  found.met_bare_lines = true;
  PH_ASSIGN(const ChunkRecord stored, times_of(chunk));
  const auto ms = [](WallTime time) { return static_cast<uint64_t>(std::max<int64_t>(to_unix_ms(time), 0)); };
  const Selector& selector = context_.selector();
  const bool wanted =
      selector.admits_bare_lines() && selector.may_match(TimeSpan{ms(stored.earliest), ms(stored.latest)});
  if (!wanted && !context_.unfit()) {  // otherwise the chunk itself may be damaged, which only a read shows
    move_to(chunk.end());
    return {};
  }
  LineBatch bare;
  PH_TRY(read_chunk(chunks, chunk, found.wanted, bare));
  to.damaged.insert(to.damaged.end(), bare.damaged.begin(), bare.damaged.end());
  if (wanted)
    context_.add_bare(bare.lines, found);
  else
    found.examined += bare.lines.size();
  return {};
}

Result<> ChunkReader::copy_lines(port::File& file, uint64_t end, size_t bytes, std::string& to) {
  const size_t before = to.size();
  size_t step = std::max(bytes - before, kReadBytesMin);
  for (uint64_t offset = at_.offset; offset < end; step *= 2) {
    const size_t searched = to.size(), size = std::min<uint64_t>(step, end - offset);
    PH_TRY(append_from(file, offset, size, to));
    offset += size;
    if (const size_t newline = ByteView(to).substr(searched).rfind('\n'); newline != ByteView::npos) {
      to.resize(searched + newline + 1);
      at_.offset += to.size() - before;
      return {};
    }
    if (to.size() - before <= kLineMax) continue;
    to.resize(before);
    return fail(errors::damaged);
  }
  if (to.size() > before) to += '\n';  // a chunk of another program may lack the last one
  at_.offset = end;
  return {};
}

Result<> ChunkReader::inflate_lines(port::File& file, const CommittedChunk& chunk, size_t bytes, std::string& to) {
  if (!inflation_)
    inflation_ =
        Inflation{StreamDecompressor::make(format_of(compression_of(chunk.file))), at_.offset, at_.inflated, {}};
  Inflation& state = *inflation_;
  std::string buffer;
  ByteView input;
  while (state.in_member || state.consumed < chunk.end_offset) {
    if (input.empty()) {
      buffer.clear();
      const uint64_t left = chunk.end_offset - std::min(chunk.end_offset, state.consumed);
      PH_TRY(append_from(file, state.consumed, std::min<uint64_t>(left, StreamDecompressor::kStepBytes), buffer));
      input = buffer;
    }
    PH_ASSIGN(const StreamDecompressor::Step step, step_in_chunk(*state.decompressor, input, state.rest));
    if (step.consumed + step.produced == 0 && !step.member_ended) return fail(errors::damaged);  // it ends too early
    input.remove_prefix(step.consumed);
    state.consumed += step.consumed;
    state.in_member = !step.member_ended;
    take_inflated(to, step.produced);
    if (state.rest.size() > kLineMax) return fail(errors::damaged);
    if (step.member_ended && state.rest.empty() && state.skip == 0) at_ = {chunk.name, state.consumed};
    if (to.size() >= bytes) return {};
  }
  if (!state.rest.empty()) to.append(state.rest).push_back('\n');
  move_to(chunk.end());
  return {};
}

/// Reads a repacked chunk by its former frames, so that each line keeps its position.
Result<> ChunkReader::unpack_lines(port::File& file, const CommittedChunk& chunk, size_t bytes, std::string& to) {
  while (at_ < chunk.end() && to.size() < bytes) {
    PH_ASSIGN(const Section section, read_section(file, compression_of(chunk.file), at_.offset));
    ByteView rest = section.lines;
    uint64_t end = section.first;
    for (const Section::Frame& frame : section.frames) {
      const ByteView lines = rest.substr(0, frame.line_bytes);
      rest.remove_prefix(lines.size());
      end += frame.size;
      if (end <= at_.offset) continue;
      const size_t skipped = std::min<uint64_t>(at_.inflated, lines.size());
      to.append(lines.substr(skipped));
      move_to({chunk.name, end, at_.inflated - skipped});
      if (at_ >= chunk.end() || to.size() >= bytes) break;
    }
  }
  return {};
}

/// Moves the whole lines of the output to the batch.
void ChunkReader::take_inflated(std::string& to, size_t produced) {
  Inflation& state = *inflation_;
  const size_t skipped = std::min<uint64_t>(state.skip, produced);
  state.rest.erase(0, skipped);
  state.skip -= skipped;
  const size_t searched = state.rest.size() - (produced - skipped);
  const size_t newline = ByteView(state.rest).substr(searched).rfind('\n');
  if (newline == ByteView::npos) return;
  const size_t size = searched + newline + 1;
  to.append(state.rest, 0, size);
  state.rest.erase(0, size);
  at_.inflated += size;
}

void ChunkReader::move_to(const Position& position) {
  at_ = position;
  inflation_.reset();
}

}  // namespace ph::chunk

#include "store/chunk/context_files.h"

#include <algorithm>
#include <utility>

#include "base/log.h"

namespace ph::chunk {
namespace {

constexpr Duration kSweepStepPause = 1s;
constexpr Duration kSweepPauseMin = 10s, kSweepPauseMax = 1min;
constexpr size_t kBusyShare = 8;  // a step that removes this part of its files is followed at once

}  // namespace

ContextFiles::ContextFiles(std::string directory, std::string chunks, port::Loop& loop, port::Files& files,
                           std::function<void()> due)
    : directory_(std::move(directory)),
      chunks_(std::move(chunks)),
      files_(files),
      due_(std::move(due)),
      timer_(loop.make_timer()) {
  if (!directory_.empty() && files_.stat(directory_).value_or(port::FileStat{})) sweep_after(kSweepPauseMin);
}

// --- writes

void ContextFiles::write(const ChunkWork& lines, ContextWork& work) {
  std::span<const BlockNote> rest = work.notes;
  for (const ChunkPiece& piece : lines.category->pieces) {
    const auto end = std::ranges::upper_bound(rest, piece.last_line, {}, &BlockNote::end_part);
    const auto notes = rest.first(static_cast<size_t>(end - rest.begin()));
    rest = rest.subspan(notes.size());
    PH_ASSERT(!notes.empty() && notes.back().end_part == piece.last_line, "chunks end between blocks");
    const Result<> written = write_piece(lines, piece, notes, work);
    if (!std::exchange(failing_, !written) && !written)
      log_warn("context_not_written", {{"category", lines.category->name}, {"error", written.error().to_string()}});
    if (written) continue;
    work.open->chunk = {};
    for (size_t part = piece.first_line; part < piece.last_line; ++part)
      work.lost_events += count_newlines(lines.lines[part].bytes().view());
  }
}

Result<> ContextFiles::write_piece(const ChunkWork& lines, const ChunkPiece& piece, std::span<const BlockNote> notes,
                                   ContextWork& work) {
  const ChunkMark& chunk = piece.chunk;
  const std::string& category = lines.category->name;
  const std::string path = context_path(directory_, category, to_file_name(category, chunk.name, chunk.compression));
  OpenContext& open = *work.open;
  if (piece.fresh) open = {.chunk = chunk.name, .size = ContextSummary::kBytes};
  if (open.chunk != chunk.name || open.summary.end != chunk.size)
    return fail(port::file_errors::failed, path + ": earlier lines have no context");
  PH_ASSIGN(const auto file, piece.fresh ? create(path) : files_.open(path, port::OpenMode::write_create));
  if (piece.fresh) work.bytes += open.size;
  FrameBuilder frames(chunk.size, open.summary);
  size_t part = piece.first_line;
  for (const BlockNote& note : notes) {
    uint64_t bytes = 0;
    uint32_t checksum = 0;
    for (; part < note.end_part; ++part) {
      bytes += lines.lines[part].size();
      checksum = crc32c(lines.lines[part].bytes().view(), checksum);
    }
    frames.add(note, bytes, checksum);
    const bool last = &note == &notes.back();
    if (!last && !frames.full()) continue;
    const std::string frame = frames.take(last ? chunk.size + piece.stored : 0);
    PH_TRY(file->write_at(open.size, frame));
    open.size += frame.size();
    work.bytes += frame.size();
  }
  return file->write_at(0, open.summary.encode());
}

/// A group that was taken back may have left a file with this name.
Result<std::unique_ptr<port::File>> ContextFiles::create(const std::string& path) {
  (void)files_.unlink(path);  // if it stays, open() fails
  const std::string parent = path.substr(0, path.rfind('/'));
  PH_ASSIGN(const auto there, files_.stat(parent));
  if (!there) PH_TRY(files_.make_directories(parent));
  PH_TRY(check_room());
  return files_.open(path, port::OpenMode::write_new);
}

/// On the disk of the chunks, their reserve and retention make room. A large disk of chunks must not fill a small one.
Result<> ContextFiles::check_room() {
  PH_ASSIGN(const auto own, files_.stat(directory_));
  PH_ASSIGN(const auto chunks, files_.stat(chunks_));
  if (own && chunks && own->device == chunks->device) return {};
  PH_ASSIGN(const port::DiskSpace space, files_.space(directory_));
  if (space.available >= std::min(kRoomLeft, space.total / 4) && space.inodes_available >= space.inodes / 4) return {};
  return fail(port::file_errors::no_space, directory_ + ": the rest of this disk is for spools");
}

// --- the sweep

void ContextFiles::sweep_after(Duration pause) {
  sweeps_ = true;
  timer_->start(pause, [this] {
    sweep_due_ = true;
    due_();
  });
}

SweepWork ContextFiles::next_sweep() {
  return {.due = std::exchange(sweep_due_, false)};
}

void ContextFiles::sweep(SweepWork& work) {
  if (!work.due) return;
  if (const Result<> swept = sweep_some(work); !swept)
    log_warn("context_not_swept", {{"error", swept.error().to_string()}});
  work.round_ended = to_sweep_.empty() || work.examined == 0;
}

Result<> ContextFiles::sweep_some(SweepWork& work) {
  PH_ASSIGN(const auto chunks, files_.stat(chunks_));
  if (!chunks) return {};  // they may return with their disk
  if (to_sweep_.empty()) {
    auto categories = files_.list(directory_);
    if (!categories && categories.error().code != port::file_errors::not_found)
      return std::unexpected(std::move(categories).error());
    if (categories) to_sweep_ = std::move(*categories);
    work.found_none = to_sweep_.empty();
  }
  while (!to_sweep_.empty() && work.examined < kSweptAtOnce) {
    Result<> swept = sweep_category(work);
    if (!listing_) to_sweep_.pop_back();
    if (!swept) return swept;
  }
  return {};
}

/// Leaves `listing_` only if the category has further files.
Result<> ContextFiles::sweep_category(SweepWork& work) {
  const std::string& category = to_sweep_.back().name;
  const std::string path = directory_ + "/" + category;
  const std::string chunk_prefix = chunks_ + "/" + category + "/" + category + "-";
  std::unique_ptr<port::Listing> listing = std::move(listing_);
  ++work.examined;
  PH_ASSIGN(const auto directory, files_.open_directory(path));
  if (!listing) {
    PH_ASSIGN(listing, directory->begin_listing());
  }
  PH_ASSIGN(const auto entries, listing->next(kSweptAtOnce));
  work.examined += entries.size();
  for (const port::DirectoryEntry& entry : entries) {
    if (!entry.name.ends_with(kContextSuffix)) continue;
    PH_ASSIGN(const auto chunk,
              files_.stat(chunk_prefix + entry.name.substr(0, entry.name.size() - kContextSuffix.size())));
    if (!chunk && directory->unlink(entry.name)) ++work.removed;
  }
  if (entries.size() == kSweptAtOnce) listing_ = std::move(listing);
  if (entries.empty()) (void)files_.remove_directory(path);  // it stays if earlier steps have left files
  return {};
}

void ContextFiles::finished(const SweepWork& swept, const std::vector<ContextWork>& written, bool durable) {
  for (const ContextWork& work : written) lost_events_ += durable ? work.lost_events : 0;
  if (swept.due) {
    sweeps_ = false;
    if (swept.removed > 0) pause_ = {};
    if (!swept.round_ended)
      return sweep_after(swept.removed * kBusyShare >= swept.examined ? Duration::zero() : kSweepStepPause);
    pause_ = std::clamp<Duration>(2 * pause_, kSweepPauseMin, kSweepPauseMax);
    if (!swept.found_none) return sweep_after(pause_);
  }
  if (sweeps_ || written.empty()) return;
  pause_ = {};
  sweep_after(kSweepPauseMin);
}

}  // namespace ph::chunk

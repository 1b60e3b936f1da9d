#include "store/chunk/chunk_recorder.h"

#include <algorithm>
#include <vector>

#include "base/coding.h"
#include "base/log.h"
#include "store/chunk/chunk_index.h"

namespace ph::chunk {
namespace {

constexpr uint32_t kPruneEvery = 16;  // chunks
constexpr size_t kPrunedMax = 64;

/// Uses the clocks, because the snapshot of a virtual machine also restores the state of a random generator.
uint32_t make_mark(const ChunkMark& chunk, const ChunkRecorder::Commit& commit) {
  std::string seed;
  put_fixed<int64_t>(seed, to_unix_ms(commit.wall));
  put_fixed<int64_t>(seed, commit.now.time_since_epoch().count());
  put_fixed(seed, chunk.file.birth_ns);
  return std::max(crc32c(seed) & PositionText::kMarkMax & ~kUnsyncedMark, kUnsyncedMark + 1);
}

}  // namespace

void ChunkRecorder::add(const ChunkCategory& c, const Commit& commit, port::WriteBatch& entries) {
  const ChunkRecords records(commit.store, c.name);
  Position previous{c.stored.last.name, c.stored.last.size};
  for (const ChunkPiece& piece : c.pieces) {
    const ChunkName name = piece.chunk.name;
    if (piece.fresh) page_.reset();
    if (piece.fresh)
      newest_ = {.name = name,
                 .mark = make_mark(piece.chunk, commit),
                 .earliest = commit.wall,
                 .interval = std::chrono::ceil<std::chrono::milliseconds>(c.interval),
                 .previous = previous};
    if (piece.fresh && previous.chunk && name.counter % kPruneEvery == 1)
      if (const Result<> pruned = prune(c, commit, entries); !pruned)
        log_warn("chunk_records_not_pruned", {{"category", c.name}, {"error", pruned.error().to_string()}});
    previous = {name, piece.chunk.size + piece.stored};
    if (newest_.name != name) continue;  // a failed group had begun a later chunk
    newest_.earliest = std::min(newest_.earliest, commit.wall);
    newest_.latest = std::max(newest_.latest, commit.wall);
    if (!piece.fresh && piece.stored > 0) add_later_mark(piece.chunk, commit);
    if (page_) entries.put(records.page_key(name, newest_.later_marks.front().offset), encode_record(*page_));
    entries.put(records.key(name), encode_record(newest_));
  }
}

/// A machine resumes from a snapshot of its memory, and appends other lines to its open chunk. With one mark for the
/// chunk, a position from after the snapshot would skip them. So each commit has its own. The record is written with
/// each commit and must stay small, so it leaves its marks to a page when it is full.
void ChunkRecorder::add_later_mark(const ChunkMark& chunk, const Commit& commit) {
  std::vector<ChunkRecord::LaterMark>& marks = newest_.later_marks;
  while (!marks.empty() && marks.back().offset >= chunk.size) marks.pop_back();  // of a failed group
  if (!marks.empty()) page_.reset();  // it was in the same group as the first of these
  if (marks.size() == ChunkRecord::kLaterMarksMax) {
    page_ = newest_;
    marks.clear();
  }
  marks.push_back({chunk.size, make_mark(chunk, commit)});
}

Result<> ChunkRecorder::prune(const ChunkCategory& c, const Commit& commit, port::WriteBatch& entries) {
  const ChunkRecords records(commit.store, c.name);
  std::vector<ChunkName> names;
  PH_TRY(records.scan(pruned_until_, [&names](const ChunkRecord& record) {
    names.push_back(record.name);
    return names.size() < kPrunedMax;
  }));
  pruned_until_ = names.size() == kPrunedMax ? names.back() : ChunkName{};
  PH_ASSIGN(const auto opened, commit.files.open_directory(c.path));
  ChunkDirectory directory(*opened, c.name);
  ChunkName deleted;
  for (const ChunkName name : names) {
    PH_ASSIGN(const auto file, directory.find(name));
    if (!file && deleted) PH_TRY(records.remove(deleted, entries));
    deleted = file ? ChunkName{} : name;
  }
  return {};
}

}  // namespace ph::chunk

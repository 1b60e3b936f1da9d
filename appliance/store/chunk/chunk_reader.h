// ChunkReader: reads the committed lines of a category in batches, from any position, over all chunks and compressions.
// It waits for the disk, so it belongs on a thread without a loop. No file stays open between two batches, so a reader
// that pauses keeps no deleted chunk on the disk.
//
// The rest of a damaged chunk is skipped and reported, because no later attempt could read it. A failed read is no
// damage: it is an error, and the position stays. Deleted lines are reported as a gap, in a batch without lines.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/limits.h"
#include "store/chunk/chunk_record.h"
#include "store/chunk/committed_chunks.h"
#include "store/chunk/compressor.h"
#include "store/chunk/context_reader.h"

namespace ph::chunk {

/// `since` and `until` are times of storing. They select whole chunks: all that can have a line between them.
struct ReadRange {
  Position after;
  std::optional<WallTime> since;
  std::optional<WallTime> until;
  Duration chunk_interval{};   // assumed while no chunk of the category has a record
  bool follow = false;         // false: the range ends at the lines that are committed at the first batch
  bool since_reached = false;  // an earlier reader of this range has returned lines
  bool expects_all = false;    // chunks that were deleted before the oldest one are a gap, also without `after`
  Selection selection{};       // must be valid
  EventForm form = EventForm::line;
};

struct LineGap {
  Position after, until;
  bool certain = true;  // false: chunks without records are missing, but their names may never have had lines
  bool operator==(const LineGap&) const = default;
};

struct LineBatch {
  std::string lines;  // whole events in the form of the range; may be empty
  uint64_t events = 0;
  Position end;
  bool at_end = false;               // of the range; with `follow`, later batches may have lines again
  std::vector<std::string> damaged;  // names of chunks with skipped bytes
  std::optional<LineGap> gap;
  bool met_bare_lines = false;  // the selection needs a context, which some lines lack
};

class ChunkReader {
 public:
  /// Longer than the longest message with each byte escaped. A longer line counts as damage.
  static constexpr size_t kLineMax = 8 * limits::kRecordMax;
  static constexpr size_t kChunksOfBatchMax = 1024;

  ChunkReader(CategoryPlace place, const ReadRange& range)
      : place_(std::move(place)), range_(range), at_(range.after), context_(place_, range.selection) {}

  /// Returns the next lines: about `bytes` of them, or one longer line. After an error, use a new reader.
  /// Errors: those of CommittedChunks, compression.no_memory.
  Result<LineBatch> next(size_t bytes);
  /// Returns the end of the lines that were committed at the first next(); nullopt if the reader follows new ones.
  const std::optional<Position>& last() const { return last_; }

 private:
  enum class Choice : uint8_t { read, skipped, end };

  /// State in a compressed chunk.
  struct Inflation {
    std::unique_ptr<StreamDecompressor> decompressor;
    uint64_t consumed = 0;  // offset in the file of the next input
    uint64_t skip = 0;      // bytes of output that lie before the position
    std::string rest;       // output behind the last whole line
    bool in_member = false;
  };

  Result<std::optional<CommittedChunk>> next_chunk(const CommittedChunks& chunks, LineBatch& to);
  Result<std::optional<LineGap>> gap_before(const CommittedChunks& chunks,
                                            const std::optional<CommittedChunk>& next) const;
  Result<bool> in_range(const LineGap& gap) const;
  Result<Choice> choose(const CommittedChunk& chunk);
  Result<ChunkRecord> times_of(const CommittedChunk& chunk) const;
  bool before_since() const { return range_.since && !range_.since_reached; }
  Result<> read_chunk(const CommittedChunks& chunks, const CommittedChunk& chunk, size_t bytes, LineBatch& to);
  Result<> read_selected(const CommittedChunks& chunks, const CommittedChunk& chunk, Found& found, LineBatch& to);
  Result<> copy_lines(port::File& file, uint64_t end, size_t bytes, std::string& to);
  Result<> inflate_lines(port::File& file, const CommittedChunk& chunk, size_t bytes, std::string& to);
  Result<> unpack_lines(port::File& file, const CommittedChunk& chunk, size_t bytes, std::string& to);
  void take_inflated(std::string& to, size_t produced);
  void move_to(const Position& position);

  const CategoryPlace place_;
  const ChunkRecords records_{place_.store, place_.category};
  ReadRange range_;
  Position gap_until_;  // of the last reported gap
  Position at_;
  std::optional<Position> last_;  // end of a range without `follow`
  std::optional<Inflation> inflation_;
  ContextReader context_;
};

}  // namespace ph::chunk

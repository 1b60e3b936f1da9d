// ChunkReader: reads the committed lines of a category in batches, from any position, over all chunks and compressions.
// It waits for the disk, so it belongs on a thread without a loop. No file stays open between two batches, so a reader
// that pauses keeps no deleted chunk on the disk.
//
// The rest of a damaged chunk is skipped and reported, because no later attempt could read it. A failed read is no
// damage: it is an error, and the position stays.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/limits.h"
#include "store/chunk/committed_chunks.h"
#include "store/chunk/decompressor.h"

namespace ph::chunk {

/// Chunks have no time for each line. The times therefore select whole chunks: all that can have a line between them.
struct ReadRange {
  Position after;
  std::optional<WallTime> since;
  std::optional<WallTime> until;
  Duration chunk_interval{};  // maximum time between the first and the last line of a chunk
  bool follow = false;        // false: the range ends at the lines that are committed at the first batch
};

struct LineBatch {
  std::string lines;  // whole ones; may be empty
  uint64_t events = 0;
  Position end;
  bool at_end = false;               // of the range; with `follow`, later batches may have lines again
  std::vector<std::string> damaged;  // names of chunks with skipped bytes
};

class ChunkReader {
 public:
  /// Longer than the longest message with each byte escaped. A longer line counts as damage.
  static constexpr size_t kLineMax = 8 * limits::kRecordMax;
  static constexpr size_t kChunksOfBatchMax = 1024;

  ChunkReader(CategoryPlace place, const ReadRange& range)
      : place_(std::move(place)), range_(range), at_(range.after) {}

  /// Returns the next lines: about `bytes` of them, or one longer line. After an error, use a new reader.
  /// Errors: those of CommittedChunks, chunk.compressor.
  Result<LineBatch> next(size_t bytes);
  /// Returns the end of the lines that were committed at the first next(); nullopt if the reader follows new ones.
  const std::optional<Position>& last() const { return last_; }

 private:
  /// State in a compressed chunk.
  struct Inflation {
    std::unique_ptr<Decompressor> decompressor;
    uint64_t consumed = 0;  // offset in the file of the next input
    uint64_t skip = 0;      // bytes of output that lie before the position
    std::string rest;       // output behind the last whole line
    bool in_member = false;
  };

  Result<std::optional<CommittedChunk>> next_chunk(const CommittedChunks& chunks, LineBatch& to);
  Result<> read_chunk(const CommittedChunks& chunks, const CommittedChunk& chunk, size_t bytes, LineBatch& to);
  Result<> copy_lines(port::File& file, uint64_t end, size_t bytes, std::string& to);
  Result<> inflate_lines(port::File& file, const CommittedChunk& chunk, size_t bytes, std::string& to);
  Result<> unpack_lines(port::File& file, const CommittedChunk& chunk, size_t bytes, std::string& to);
  void take_inflated(std::string& to, size_t produced);
  void move_to(const Position& position);

  const CategoryPlace place_;
  ReadRange range_;
  Position at_;
  std::optional<Position> last_;  // end of a range without `follow`
  std::optional<Inflation> inflation_;
};

}  // namespace ph::chunk

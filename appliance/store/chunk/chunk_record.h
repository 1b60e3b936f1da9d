// ChunkRecord: the facts about a chunk that its file does not keep. The sink writes it in the batch of each commit
// (chunk_recorder.h). Readers use it for times, gaps and the history of positions. Any thread.
//
// Store key f/h/<category>/<date><counter>, both as big-endian u32. All other integers are varints:
//   u8 version (1); mark; milliseconds of the earliest commit; milliseconds from there to the latest one; milliseconds
//   of chunk_interval; date, counter and size of the previous chunk; first unsynced offset
//   Version 2, from data level 0.4.0 on, adds the number of later marks, and for each: distance from the previous
//   offset, mark. Further ones are in *pages*: copies of the full record, whose keys end with the big-endian u64 offset
//   at which their marks end
// A damaged or newer record counts as missing. Chunks of 0.2.0, of other programs and of a lost store have none.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"
#include "port/keyed_store.h"
#include "store/chunk/position.h"

namespace ph::chunk {

/// The bit of a mark for positions whose lines a power cut may remove.
inline constexpr uint32_t kUnsyncedMark = 1;

struct ChunkRecord {
  static constexpr size_t kLaterMarksMax = 64;
  /// The mark of the lines from `offset` on.
  struct LaterMark {
    uint64_t offset = 0;
    uint32_t mark = 0;
    bool operator==(const LaterMark&) const = default;
  };

  ChunkName name;
  uint32_t mark = 0;  // differs if a restored store uses the name again. 0: written at the data level 0.2.0
  WallTime earliest{}, latest{};
  std::chrono::milliseconds interval{};
  Position previous;           // end of the previous chunk with lines; the default if the store has none
  uint64_t unsynced_from = 0;  // release 0.3.0 gave consumers the lines from here on before their sync; 0: none
  std::vector<LaterMark> later_marks{};  // ascending
  bool operator==(const ChunkRecord&) const = default;

  /// Returns the mark of the line before a position, which may also be the beginning of the next chunk.
  /// ChunkRecords::mark_before() also knows the pages.
  uint32_t mark_before(const Position& position) const;
};

std::string encode_record(const ChunkRecord& record);
std::optional<ChunkRecord> decode_record(ChunkName name, ByteView bytes);

/// The records of one category. Errors: those of the store.
class ChunkRecords {
 public:
  ChunkRecords(port::KeyedStore& store, std::string_view category) : store_(store), category_(category) {}

  std::string key(ChunkName name) const;
  std::string page_key(ChunkName name, uint64_t end) const;
  /// Returns the mark of the line before a position, from the record of that line or from one of its pages.
  Result<uint32_t> mark_before(const ChunkRecord& record, const Position& position) const;
  /// Removes a record and its pages.
  Result<> remove(ChunkName name, port::WriteBatch& entries) const;
  Result<std::optional<ChunkRecord>> find(ChunkName name) const;
  Result<std::optional<ChunkRecord>> first_from(ChunkName name) const;
  /// Visits the records from `name` on, until `visit` returns false.
  Result<> scan(ChunkName name, const std::function<bool(const ChunkRecord&)>& visit) const;
  /// Returns the end of the last lines before a chunk, also if they are deleted; nullopt if it is unknown.
  Result<std::optional<Position>> end_before(ChunkName name) const;

 private:
  std::string prefix() const;

  port::KeyedStore& store_;
  std::string category_;
};

}  // namespace ph::chunk

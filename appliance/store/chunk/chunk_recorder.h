// ChunkRecorder: writes the records of one category's chunks (chunk_record.h), and removes those of deleted chunks. It
// runs on the disk thread, after the writer's flush().
//
// Any program may delete chunks, so the recorder examines the records in turns, four for each new chunk. The record of
// the last one in a series of deleted chunks stays: it has the time at which the gap ends.
#pragma once

#include <optional>

#include "store/chunk/chunk_record.h"
#include "store/chunk/chunk_writer.h"

namespace ph::chunk {

class ChunkRecorder {
 public:
  struct Commit {
    port::Files& files;
    port::KeyedStore& store;
    Instant now;
    WallTime wall;
  };

  /// Adds the records for the pieces of `c`.
  void add(const ChunkCategory& c, const Commit& commit, port::WriteBatch& entries);

 private:
  void add_later_mark(const ChunkMark& chunk, const Commit& commit);
  Result<> prune(const ChunkCategory& c, const Commit& commit, port::WriteBatch& entries);

  ChunkRecord newest_;
  std::optional<ChunkRecord> page_;  // the last one of `newest_`, until a commit has stored it
  ChunkName pruned_until_;
};

}  // namespace ph::chunk

// CommittedChunks: the bytes of one category that no crash can take back, as of one moment. It uses only the files and
// the store, never the sink, so any thread may have one while the sink writes.
//
// A chunk counts if its name sorts before the target of `_current`, or if the store has a committed size for it or for
// a later one (category_entry.h). The open chunk therefore counts up to its committed size. Symbolic links are not
// followed, because consumers may write to the directory.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "port/files.h"
#include "port/keyed_store.h"
#include "store/chunk/category_entry.h"
#include "store/chunk/position.h"

namespace ph::chunk {

/// The place of a category. `files` and `store` must outlive all users.
struct CategoryPlace {
  port::Files& files;
  port::KeyedStore& store;
  std::string directory;            // of all categories
  std::string category;             // a valid name
  std::string context_directory{};  // of all categories; empty: chunks are read without their context
};

struct CommittedChunk {
  ChunkName name;
  std::string file;
  uint64_t bytes = 0;  // committed
  WallTime written_at{};
  bool closed = false;      // its name sorts before the target of `_current`
  uint64_t end_offset = 0;  // more than `bytes` if the chunk is repacked (section.h)

  Position end() const { return {name, end_offset}; }
};

class CommittedChunks {
 public:
  /// A category without a directory has no chunks. Errors: file.*, chunk.newer_version, those of the store.
  static Result<CommittedChunks> open(const CategoryPlace& place);

  /// Returns the first chunk with this name or a later one; nullopt if there is none.
  Result<std::optional<CommittedChunk>> first_from(ChunkName name) const;
  /// Returns nullopt if the file is missing, or is no committed chunk.
  Result<std::optional<CommittedChunk>> find(const std::string& file) const;
  Result<std::optional<CommittedChunk>> find(ChunkName name) const;
  /// Returns the sorted names of the files of the first `max` chunks from `name` on. Reads the directory.
  Result<std::vector<std::string>> files_from(ChunkName name, size_t max) const;
  /// Returns the position behind the last committed line.
  Position end() const;
  /// Returns the same, but never the beginning of an empty chunk. The default: the store has no size.
  Position end_of_lines() const { return {stored_.last.name, stored_.last.size}; }

  /// Returns the name before which all chunks are closed.
  ChunkName first_open() const { return linked_ ? linked_ : stored_.last.name; }
  /// Returns null if the category has no directory.
  port::Directory* directory() const { return directory_.get(); }

  Result<std::unique_ptr<port::File>> read(const CommittedChunk& chunk) const { return directory_->open(chunk.file); }
  /// Requires a closed chunk.
  Result<> remove(const CommittedChunk& chunk) const { return directory_->unlink(chunk.file); }

 private:
  Result<> adopt_linked(port::KeyedStore& store);
  bool counts(ChunkName name) const { return name < linked_ || name <= stored_.last.name; }

  std::string category_;
  std::unique_ptr<port::Directory> directory_;  // null: it does not exist
  ChunkName linked_;
  ChunkEntry stored_;
};

}  // namespace ph::chunk

// ChunkIndex: the number and size of the closed chunks of one category, and the oldest of them. Its work per update
// does not depend on their number. Retention has one for each category, and so has the lag meter. One thread at a time.
//
// Names of chunks are consecutive, so the index has only one sum for each kSpan names, and finds files by their names.
// It reads the directory at first, and at each new date. Other programs may delete chunks:
//   the oldest ones    are noticed by the next update
//   long series        by spot checks, kChecks spans in each update
//   all other changes  by a recount, when the updates have saved up for it: at once in a small directory
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "port/files.h"
#include "store/chunk/chunk_name.h"
#include "store/chunk/context_place.h"

namespace ph::chunk {

struct Usage {
  uint64_t chunks = 0;
  uint64_t bytes = 0;
  uint64_t disk = 0;  // bytes of their blocks

  Usage& operator+=(const Usage& more);
  /// Stops at 0, because another program may have changed a file since it was counted.
  Usage& operator-=(const Usage& less);
  bool operator==(const Usage&) const = default;
};

struct ChunkFile {
  ChunkName name;
  std::string file;
  Usage usage;
  int64_t modified_ns = 0;
  uint64_t size = 0;  // of the file alone
};

/// The open directory of a category.
class ChunkDirectory {
 public:
  /// With `context`, the usage of a chunk includes that of its context.
  ChunkDirectory(port::Directory& directory, std::string category, ContextPlace context = {})
      : directory_(directory), category_(std::move(category)), context_(std::move(context)) {}

  /// Returns the regular file with this name and any compression.
  Result<std::optional<ChunkFile>> find(ChunkName name);
  /// Deletes a chunk, and then its context.
  Result<> remove(const ChunkFile& chunk);
  port::Directory& files() const { return directory_; }
  const std::string& category() const { return category_; }

 private:
  port::Directory& directory_;
  std::string category_;
  ContextPlace context_;
  size_t likely_ = 0;  // in kCompressions: that of the last file
};

class ChunkIndex {
 public:
  static constexpr uint32_t kSpan = 512;
  static constexpr size_t kChecks = 4;
  static constexpr uint64_t kRecounted = 16;  // chunks per update, on average

  /// Counts the chunks before `open`. Subtracts the examined files from `budget`, and returns false if it is used up
  /// first: the next call continues. `recounted`: see kRecounted. Errors: file.*.
  Result<bool> update(ChunkDirectory& directory, ChunkName open, int64_t& budget, uint64_t recounted = kRecounted);
  const Usage& total() const { return total_; }
  /// Returns the name before which chunks are counted.
  ChunkName end() const { return open_; }
  /// Returns the sum of the chunks from `name` on.
  Result<Usage> from(ChunkDirectory& directory, ChunkName name);
  /// Returns the first counted chunk from `name` on that exists.
  Result<std::optional<ChunkFile>> first_from(ChunkDirectory& directory, ChunkName name) const;
  /// Returns nullopt also if another program has just deleted it.
  Result<std::optional<ChunkFile>> oldest(ChunkDirectory& directory) const;
  /// The caller has deleted the result of oldest().
  Result<> remove_oldest(ChunkDirectory& directory, const ChunkFile& chunk);

 private:
  struct Span {
    uint32_t first = 0;  // counters, inclusive
    uint32_t last = 0;
    Usage usage;
    bool stale = false;
  };
  using Spans = std::map<ChunkName, Span>;  // by date and counter / kSpan

  static ChunkName key_of(ChunkName name) { return {name.date, name.counter / kSpan}; }
  Result<> begin_update(ChunkDirectory& directory, ChunkName open, int64_t& budget, uint64_t recounted);
  Result<> add_closed(ChunkDirectory& directory, ChunkName open, int64_t& budget);
  Result<> check(ChunkDirectory& directory, Spans::iterator span);
  Result<> list_more(const ChunkDirectory& directory, int64_t& budget);
  Result<> measure(ChunkDirectory& directory, Spans::iterator span, int64_t& budget);
  void mark_stale(Spans::iterator span);

  Spans spans_;
  Usage total_;
  ChunkName open_;                       // the spans have names before it
  std::optional<ChunkName> stale_from_;  // no earlier span is stale; nullopt: none is
  bool unlisted_ = true;
  std::unique_ptr<port::Listing> listing_;
  ChunkName checked_;                // the span of the last spot check
  uint64_t saved_ = 0;               // for the next recount
  std::map<ChunkName, Usage> sums_;  // results of from(), which a stalled consumer needs again and again
};

}  // namespace ph::chunk

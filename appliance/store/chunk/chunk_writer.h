// ChunkWriter: writes the files of chunk mode. It runs on the disk thread in the sink's flush(). Between groups, when
// the disk thread is idle, the sink also calls committed() and failed() from the loop.
//
// For consumers:
// - All files whose names sort before the target of `_current` are complete, committed and never changed again. The
//   link therefore moves to a chunk only after the group that first wrote to it is durable, with all earlier chunks.
// - A chunk is closed when it has chunk_max bytes before compression (checked between blocks, so it exceeds that by
//   less than one block), or chunk_interval after its first line. Waiting lines begin the next chunk. If there are
//   none, an empty next chunk is created and the link moves to it at once, so that consumers can read the closed chunk,
//   and the link always names an existing file, as with LSD. If the date changes before the first line, the empty chunk
//   is removed first, so that consumers find no empty chunk and no chunk with an old date.
//
// Crashes: a group that begins chunks first writes their names to the store, synced, as "reserved". Recovery therefore
// finds only the newest chunk, which it truncates to the committed size; reserved names, whose bytes are saved
// elsewhere and removed; and other files, which it does not change. The recovery of a category runs with its first work
// after the start. The chunk that was open then is never written again, because consumers may have seen it as closed.
//
// Failures: a failed write or sync reverts the group: new chunks are removed, and the open one is truncated to its
// committed size, synced and closed. If the store failed, the batch may be durable nevertheless. The writer therefore
// first reads the store, after a successful write. If the batch is there, the lines stay; their sender may send them
// again, which is counted. Until this is resolved, nothing else is written. The exception is a category with a
// directory that refuses the changes: only this category waits.
#pragma once

#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "base/time.h"
#include "port/keyed_store.h"
#include "store/chunk/context_place.h"
#include "store/chunk/disk_files.h"
#include "store/chunk/repacker.h"
#include "store/commit/deferred_syncs.h"

namespace ph::chunk {

/// Part of a group for one chunk.
struct ChunkPiece {
  ChunkMark chunk;    // size: committed before this group
  bool fresh = true;  // has no committed line
  bool made = false;  // the file exists
  bool written = false;
  uint64_t lines_before = 0;             // bytes of lines in it before this group
  size_t first_line = 0, last_line = 0;  // range in the slices of the work
  uint64_t bytes = 0;                    // of its lines
  uint64_t stored = 0;                   // bytes that they use in the file
};

/// One category, owned by the sink. After its construction only the writer uses it.
struct ChunkCategory {
  std::string name;
  std::string path;        // its directory
  uint64_t chunk_max = 0;  // bytes of lines, before compression
  Compression compression = Compression::none;
  Duration interval{};
  ContextPlace context;

  ChunkEntry stored;       // value in the store
  bool recovered = false;  // the directory was read since the start
  ChunkName greatest;      // new names must sort after it
  ChunkName linked;        // target of _current
  ChunkName filled;        // newest chunk with committed lines
  struct Open {
    ChunkMark chunk;
    Instant first_write{};  // time of its first line; undefined while it is empty
    uint64_t line_bytes = 0;
  };
  std::optional<Open> open;
  std::optional<ChunkMark> superseded;  // an empty chunk to remove before the link moves past it
  std::vector<Repack> repacks;          // compressed chunks that the link has not passed, oldest first
  bool link_owed = false;
  bool removal_owed = false;        // chunks were removed, and their directory must be synced
  std::vector<ChunkPiece> pieces;   // of the group being written, or of one to be reverted
  ChunkName greatest_before_group;  // names of a reverted group are used again
  bool stuck = false;               // the pieces cannot be reverted yet, because the directory refuses it
  bool failed = false;              // its files made a group fail; the sink resets this

  /// Returns the time at which the open chunk must be rotated; nullopt if there is none.
  std::optional<Instant> rotation_due() const;
  /// Returns true if the newest lines are in a closed chunk but the link has not moved yet.
  bool behind() const { return !open && filled && linked <= filled; }
};

struct ChunkWork {
  ChunkCategory* category = nullptr;
  std::vector<LinePart> lines;
};

struct ChunkCounters {
  uint64_t chunks = 0;     // begun
  uint64_t vanished = 0;   // open chunks that another program removed or replaced
  uint64_t shortened = 0;  // chunks found shorter than their committed size
  uint64_t abandoned = 0;  // chunks closed because a write or sync failed
  uint64_t repacked = 0;
  uint64_t late_commits = 0;  // groups that were reported as failed but are durable
};

class ChunkWriter {
 public:
  ChunkWriter(port::Files& files, port::KeyedStore& store, OpenFiles& open_files, CutBytes& cut, Compressor& compressor,
              std::string directory, size_t sync_each_max)
      : files_(files),
        store_(store),
        open_(open_files),
        cut_(cut),
        compressor_(compressor),
        directory_(std::move(directory)),
        sync_(files, directory_, sync_each_max) {}

  /// Writes and syncs a group. Work without lines is maintenance (recovery, rotation) and never fails the group.
  /// Errors: file.*, store errors, chunk.names_used_up. `deferred` may be null; it takes the syncs of open chunks.
  Result<> flush(std::vector<ChunkWork>& group, Instant now, uint32_t today, commit::DeferredSyncs* deferred);
  /// Returns true if the last flush() has added lines only to chunks that were open and stay so.
  bool only_appended() const;
  void add_entries(port::WriteBatch& entries) const;
  /// The group of the last flush() is durable. Returns true if links must now be moved.
  bool committed();
  /// The group of the last successful flush() is not durable.
  void failed();
  /// Returns true if links must be moved or a group must be reverted: call flush() again.
  bool owes() const { return !links_owed_.empty() || !take_back_.empty() || !stuck_.empty(); }
  const ChunkCounters& counters() const { return counters_; }

 private:
  // Maintenance.
  Result<> sync_closing(const std::vector<ChunkWork>& group, Instant now);
  void repack(const std::vector<ChunkWork>& group, Instant now);
  Result<> replace_by_copies(std::vector<std::pair<Repack, std::string>>& ended);
  void note_frames(ChunkCategory& c) const;
  void move_links();
  Result<> move_link(ChunkCategory& c);
  Result<> keep_up(ChunkCategory& c, Instant now, uint32_t today);
  Result<> begin_empty(ChunkCategory& c, uint32_t today);
  // Recovery.
  Result<> recover_waiting(std::vector<ChunkWork>& group);
  Result<> recover(ChunkCategory& c);
  Result<> cut_back(ChunkCategory& c, const ChunkMark& mark);
  Result<> remove_unhappened(ChunkCategory& c, const std::string& name);
  Result<> adopt_empty(ChunkCategory& c, const std::string& link);
  // The group.
  Result<> write_group(std::vector<ChunkWork>& group, Instant now, uint32_t today);
  static Result<> none_stuck(std::vector<ChunkWork>& group);
  static Result<> name_next(ChunkCategory& c, ChunkMark& chunk, uint32_t today);
  Result<> plan(ChunkCategory& c, const std::vector<LinePart>& lines, Instant now, uint32_t today);
  Result<> reserve(const std::vector<ChunkCategory*>& categories);
  Result<> write_pieces(ChunkCategory& c, const std::vector<LinePart>& lines, uint32_t today);
  Result<bool> write_piece(ChunkCategory& c, ChunkPiece& piece, const std::vector<LinePart>& lines);
  Result<port::File*> file_of(ChunkCategory& c, ChunkPiece& piece);
  Result<port::File*> make_file(ChunkCategory& c, ChunkMark& mark);
  Result<> move_to_new_names(ChunkCategory& c, uint32_t today);
  void end_open(ChunkCategory& c);
  // Reverting a group.
  Result<> take_back();
  Result<> take_back(ChunkCategory& c);
  Result<> take_back(ChunkCategory& c, ChunkPiece& piece);

  static std::string file_name(const ChunkCategory& c, const ChunkMark& chunk) {
    return to_file_name(c.name, chunk.name, chunk.compression);
  }
  static std::string path_of(const ChunkCategory& c, const ChunkMark& chunk) {
    return c.path + "/" + file_name(c, chunk);
  }
  static ChunkEntry reserving(const ChunkCategory& c);
  static ChunkEntry entry_after(const ChunkCategory& c);

  port::Files& files_;
  port::KeyedStore& store_;
  OpenFiles& open_;
  CutBytes& cut_;
  Compressor& compressor_;
  std::string directory_;
  GroupSync sync_;
  commit::DeferredSyncs* deferred_ = nullptr;
  bool needs_sync_ = false;  // the group being written has files that were not deferred
  Repacker repacker_{files_, open_, compressor_};
  std::string buffer_;
  std::vector<ChunkCategory*> touched_;    // of the group being written
  std::vector<ChunkCategory*> take_back_;  // categories with pieces to revert
  std::vector<ChunkCategory*> stuck_;      // the same, if their directories refuse it
  bool store_uncertain_ = false;
  Instant group_now_{};
  std::vector<ChunkCategory*> links_owed_;
  std::set<std::string> directories_;  // with new names; synced before the group counts as written
  ChunkCounters counters_;
};

}  // namespace ph::chunk

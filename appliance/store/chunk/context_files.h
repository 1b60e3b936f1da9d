// ContextFiles: writes the context of chunks (context_format.h), and removes that of deleted ones. Owned by the files
// sink, on the event plane's loop; sweep() and write() are for the disk thread.
//
// The context of a group is written after the sync of its lines and before their commit, so a reader that sees a line
// also finds its context. It gets no sync of its own: it survives the end of the process, but a power cut can take the
// last half minute. Its failure never fails a group. The rest of that chunk then has none, which is counted.
//
// Retention and the API delete the context with its chunk. Other programs do not, so a sweep examines all files in
// turns. Its next step follows at once while it finds many, so it keeps pace with any consumer.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "port/files.h"
#include "port/loop.h"
#include "store/chunk/chunk_writer.h"
#include "store/chunk/context_format.h"

namespace ph::chunk {

/// The context of a category's newest chunk.
struct OpenContext {
  ChunkName chunk;    // no name: the chunk gets no further context
  uint64_t size = 0;  // of the file
  ContextSummary summary;
};

/// The blocks of one category in a group.
struct ContextWork {
  size_t index = 0;  // of its lines in the group
  OpenContext* open = nullptr;
  std::vector<BlockNote> notes;
  uint64_t bytes = 0;        // that were written
  uint64_t lost_events = 0;  // without a context
};

/// A step of the sweep.
struct SweepWork {
  bool due = false;
  size_t examined = 0;
  size_t removed = 0;
  bool round_ended = true;
  bool found_none = false;  // the round has ended, and no context exists
};

class ContextFiles {
 public:
  static constexpr size_t kSweptAtOnce = 256;
  /// On another disk than that of the chunks, the context leaves this much room for spools, or a quarter of the disk.
  static constexpr uint64_t kRoomLeft = uint64_t{1} << 30;

  /// `due` runs when there is work for the next group.
  ContextFiles(std::string directory, std::string chunks, port::Loop& loop, port::Files& files,
               std::function<void()> due);

  SweepWork next_sweep();
  /// Requires that the file system of the chunks is there.
  void sweep(SweepWork& work);
  /// Requires a successful ChunkWriter::flush() of `lines`.
  void write(const ChunkWork& lines, ContextWork& work);
  void finished(const SweepWork& swept, const std::vector<ContextWork>& written, bool durable);
  uint64_t lost_events() const { return lost_events_; }

 private:
  void sweep_after(Duration pause);
  Result<> sweep_some(SweepWork& work);
  Result<> sweep_category(SweepWork& work);
  Result<> write_piece(const ChunkWork& lines, const ChunkPiece& piece, std::span<const BlockNote> notes,
                       ContextWork& work);
  Result<std::unique_ptr<port::File>> create(const std::string& path);
  Result<> check_room();

  const std::string directory_;
  const std::string chunks_;
  port::Files& files_;

  // Loop.
  std::function<void()> due_;
  std::unique_ptr<port::Timer> timer_;
  Duration pause_{};  // between two rounds
  bool sweep_due_ = false;
  bool sweeps_ = false;  // a step is planned or under way
  uint64_t lost_events_ = 0;

  // Disk thread.
  std::vector<port::DirectoryEntry> to_sweep_;  // categories; the last one is next
  std::unique_ptr<port::Listing> listing_;      // of that one
  bool failing_ = false;
};

}  // namespace ph::chunk

// Category: the state of one category in the files sink. The sink's loop owns it, except for `chunks`, `context`,
// `recorder`, `index` and `plain`, which belong to the disk thread while a group is written.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"
#include "store/chunk/chunk_recorder.h"
#include "store/chunk/chunk_writer.h"
#include "store/chunk/context_files.h"
#include "store/chunk/files_sink.h"
#include "store/chunk/plain_writer.h"
#include "store/chunk/retention.h"

namespace ph::chunk {

/// Reason why the stored state of a category is unreadable, and the time of the next attempt.
struct Unread {
  Error why;
  Instant again{};
  unsigned failures = 0;
};

/// Pause of a category whose files made a group fail.
struct Setback {
  Instant until{};
  unsigned failures = 0;
};

struct Category {
  const CategoryOptions* options = nullptr;
  bool checked = false;           // no other entry is in place of its file; checked again after a failed group
  std::string_view block_reason;  // the entry in place of its file
  bool queued = false;            // has lines or maintenance for the next group
  bool scheduled = false;         // in the rotation queue
  std::string_view fault;         // permanent reason why it cannot be written
  std::optional<Unread> unread;   // set: the committed sizes of its files are unknown, so none of them is changed
  std::optional<Setback> setback;
  std::optional<Instant> used_at;  // when it last accepted an event; nullopt: not since the start
  uint64_t pending_bytes = 0;
  uint64_t promised_bytes = 0;  // appended, but neither durable nor failed
  uint64_t stored_bytes = 0;    // of its files, as of the last scan and later writes
  Holding holding;              // as of the last scan
  std::vector<LinePart> lines;
  std::vector<BlockNote> notes;  // of these lines
  ChunkCategory chunks;
  OpenContext context;
  ChunkRecorder recorder;
  ChunkIndex index;
  PlainCategory plain;

  /// Returns the directory of chunks, or the file.
  std::string path() const { return options->mode == FileMode::plain ? plain.path() : chunks.path; }
  /// Also true for a category that was in chunk mode before, because its last chunk must still be closed.
  bool has_chunks() const { return options->mode == FileMode::chunks || chunks.stored.last.name; }
};

}  // namespace ph::chunk

// Repacker: compresses the chunks of slow categories again. Each group ends its own member or frame, so that no
// acknowledgement waits for further lines; a frame of one line is larger than the line. Owned by the chunk writer.
//
// While such a chunk grows, its lines are copied in sections (section.h) to <category>_repack beside it, so
// each step is short. The copy is synced and takes the name of the chunk before `_current` moves on: a closed chunk
// never changes. After an error or a restart the chunk stays as it was written, which only costs space.
#pragma once

#include <cstdint>
#include <string>

#include "store/chunk/disk_files.h"

namespace ph::chunk {

/// The progress of one chunk.
struct Repack {
  ChunkMark chunk;      // with its committed size
  uint64_t copied = 0;  // offset in the chunk
  uint64_t frames = 0;  // behind that offset
  uint64_t line_bytes = 0;
  FileId copy = {};
  uint64_t copy_size = 0;
  bool given_up = false;

  /// Returns true if a copy is likely to be much smaller.
  bool worthwhile() const;
  /// Returns true if there is work before the chunk is closed.
  bool section_due() const;
};

class Repacker {
 public:
  /// Sorts behind all chunks, unlike a dotfile, so no consumer takes the copy for a closed chunk.
  static constexpr const char* kCopySuffix = "_repack";

  Repacker(port::Files& files, OpenFiles& open, Compressor& compressor)
      : files_(files), open_(open), compressor_(compressor) {}

  /// Copies the new lines of the chunk at `path`.
  void copy(Repack& repack, const std::string& path);
  /// Copies the rest of a chunk that gets no further lines, and adds the copy to `sync`.
  void complete(Repack& repack, const std::string& path, GroupSync& sync);
  /// Replaces the chunk by its durable copy. Returns false if the chunk stays.
  bool replace(Repack& repack, const std::string& path);
  void give_up(Repack& repack, const std::string& path);

 private:
  Result<> append_section(Repack& repack, const std::string& path);
  Result<port::File*> copy_of(Repack& repack, const std::string& path);
  Result<port::FileStat> unchanged(const Repack& repack, const std::string& path);
  void check(const Result<>& outcome, Repack& repack, const std::string& path);

  port::Files& files_;
  OpenFiles& open_;
  Compressor& compressor_;
};

}  // namespace ph::chunk

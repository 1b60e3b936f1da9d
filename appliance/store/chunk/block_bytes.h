// BlockBytes: reads the lines of single blocks of one chunk, in ascending order, in each form of the file: as it was
// written, compressed, or repacked (section.h). It opens the chunk only for the first block that is asked for.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "store/chunk/committed_chunks.h"
#include "store/chunk/section.h"

namespace ph::chunk {

/// Reads ahead, so that small neighbouring reads share a system call.
class FileWindow {
 public:
  /// Returns fewer bytes only at `end`, or at the end of the file. They are valid until the next call.
  Result<ByteView> read(port::File& file, uint64_t offset, size_t size, uint64_t end = UINT64_MAX);

 private:
  uint64_t offset_ = 0;
  std::string bytes_;
};

class BlockBytes {
 public:
  /// The state within a member or frame. It outlasts a batch, which would otherwise decompress all earlier lines again.
  struct Member {
    std::unique_ptr<StreamDecompressor> decompressor;
    uint64_t offset = 0;
    uint64_t consumed = 0;  // offset of the next input
    uint64_t before = 0;    // bytes of output that precede `output`
    std::string output;
    bool ended = false;
  };

  BlockBytes(const CommittedChunks& chunks, const CommittedChunk& chunk, Member& member)
      : chunks_(chunks), chunk_(chunk), member_(member) {}

  /// Returns `size` bytes, `before` bytes into the lines of the commit at `offset`. They are valid until the next call.
  /// Errors: file.*, compression.no_memory; chunk.damaged if the chunk lacks these bytes.
  Result<ByteView> read(uint64_t offset, uint64_t before, size_t size);

 private:
  Result<ByteView> inflate(uint64_t offset, uint64_t before, size_t size);
  Result<ByteView> unpack(uint64_t offset, uint64_t before, size_t size);

  const CommittedChunks& chunks_;
  const CommittedChunk& chunk_;
  const Compression how_ = compression_of(chunk_.file);
  Member& member_;
  std::unique_ptr<port::File> file_;
  FileWindow window_;
  bool repacked_ = false;
  Section section_;  // without the frames before `section_.first`
  size_t frame_ = 0, frame_lines_ = 0;
};

}  // namespace ph::chunk

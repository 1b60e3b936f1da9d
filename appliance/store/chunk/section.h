// Section: a part of a repacked chunk (repacker.h). It has the lines of many small members or frames as one, and a
// table of their former sizes, because the positions of consumers are offsets in the chunk as it was written.
//
// A repacked chunk is a series of sections. Version 1 (fixed integers are little-endian):
//   the lines, as one gzip member or zstd frame
//   a wrapper that gunzip and zstd skip: an empty member with the extra field "PH", or a skippable frame. It contains
//     the table, as a zstd frame of varints: the number of former frames, the bytes of the lines of each, and the size
//                                            of each minus these bytes (zigzag)
//     u64      former offset of the end of the section
//     u32 u32  size of the compressed lines, and of the table
//     u32      CRC-32C of these three
//     6 bytes  "PHSEC", version
// A file with another end is read as it was written.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "port/files.h"
#include "store/chunk/compressor.h"

namespace ph::chunk {

struct Section {
  static constexpr size_t kLinesMax = 4UL << 20;  // bytes
  static constexpr size_t kFramesMax = 4096;      // the table must fit into the extra field of gzip

  struct Frame {
    uint64_t size = 0;
    uint64_t line_bytes = 0;
  };
  uint64_t first = 0;  // former offsets
  uint64_t last = 0;
  std::vector<Frame> frames;
  std::string lines;
};

/// Like StreamDecompressor::step(), but malformed data is chunk.damaged.
Result<StreamDecompressor::Step> step_in_chunk(StreamDecompressor& decompressor, ByteView input, std::string& out);
/// Reads the members or frames in [first, last) of a file. Errors: file.*, compression.no_memory, chunk.damaged (also
/// beyond the limits of a section).
Result<Section> read_frames(port::File& file, Compression how, uint64_t first, uint64_t last);
Result<std::string> encode_section(const Section& section, Compression how, Compressor& compressor);
/// Returns the section of a repacked chunk that has this former offset. Errors: as read_frames().
Result<Section> read_section(port::File& file, Compression how, uint64_t offset);

/// Returns the former size of a repacked chunk; nullopt for other files. Errors: file.*.
Result<std::optional<uint64_t>> former_size(port::File& file, Compression how);
/// Returns true if the file consists of intact members or frames with lines, unlike a repacked or damaged one. Reads
/// all of it. Errors: file.*, compression.no_memory.
Result<bool> is_as_written(port::File& file, Compression how);
/// Returns the offset of the position at the end of a chunk with `size` bytes. Errors: file.*.
Result<uint64_t> end_offset(port::Directory& directory, const std::string& name, uint64_t size);

}  // namespace ph::chunk

// Compressor: makes complete gzip members or zstd frames of lines. gunzip and zstd read a file of several members as
// one stream, and each group commit ends its own member. Committed data is therefore always readable, and a file can be
// truncated at the end of a member without parsing. Disk thread only. One compressor serves all categories of a sink,
// so thousands of them need only one context.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/compression.h"
#include "base/result.h"
#include "core/settings/files.h"
#include "store/chunk/line_part.h"

namespace ph::chunk {

using Compression = settings::Compress;
inline constexpr Compression kCompressions[] = {Compression::none, Compression::gzip, Compression::zstd};

/// Returns the suffix of file names: "", ".gz", ".zst".
std::string_view suffix_of(Compression how);
/// Returns the compression for the suffix of a file name.
Compression compression_of(std::string_view file);
/// `how` must not be none.
CompressedFormat format_of(Compression how);

class Compressor {
 public:
  using Out = StreamCompressor::Out;
  // All writers share the disk thread, so speed matters more than size.
  static constexpr int kGzipLevel = 4;
  static constexpr int kZstdLevel = 3;

  /// Passes one member or frame with `lines` to `out` in pieces, and returns its size. The same lines give the same
  /// bytes. `how` must not be none. Errors: compression.no_memory, those of `out`.
  Result<uint64_t> member(Compression how, std::span<const LinePart> lines, const Out& out);

 private:
  std::unique_ptr<StreamCompressor> gzip_, zstd_;  // created when first needed
};

}  // namespace ph::chunk

// Compressor: makes complete gzip members or zstd frames of lines. gunzip and zstd read a file of several members as
// one stream, and each group commit ends its own member. Committed data is therefore always readable, and a file can be
// truncated at the end of a member without parsing. Disk thread only. One compressor serves all categories of a sink,
// so thousands of them need only one context.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "base/bytes.h"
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

class Compressor {
 public:
  using Out = std::function<Result<>(ByteView)>;
  // All writers share the disk thread, so speed matters more than size.
  static constexpr int kGzipLevel = 4;
  static constexpr int kZstdLevel = 3;
  static constexpr size_t kPiece = 64 * 1024;

  Compressor();
  ~Compressor();
  Compressor(const Compressor&) = delete;
  Compressor& operator=(const Compressor&) = delete;

  /// Passes one member or frame with `lines` to `out`, in pieces of at most kPiece, and returns its size. The same
  /// lines give the same bytes. `how` must not be none. Errors: chunk.compressor (memory), those of `out`.
  Result<uint64_t> member(Compression how, std::span<const LinePart> lines, const Out& out);

 private:
  struct Gzip;
  struct Zstd;
  Result<uint64_t> gzip_member(std::span<const LinePart> lines, const Out& out);
  Result<uint64_t> zstd_frame(std::span<const LinePart> lines, const Out& out);

  std::unique_ptr<Gzip> gzip_;  // created when first needed
  std::unique_ptr<Zstd> zstd_;
  std::string piece_;
};

namespace errors {
inline constexpr ErrorCode compressor{"chunk.compressor"};
}  // namespace errors

}  // namespace ph::chunk

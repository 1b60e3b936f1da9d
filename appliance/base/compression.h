// gzip, zlib and zstd for files, objects and the bodies of requests: as streams, or in one call for data that fits into
// memory. The headers of both libraries stay in compression.cc. Pure.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace ph {

namespace compression_errors {
inline constexpr ErrorCode malformed{"compression.malformed"};  // also if the end is missing
inline constexpr ErrorCode too_large{"compression.too_large"};
inline constexpr ErrorCode no_memory{"compression.no_memory"};
}  // namespace compression_errors

/// zlib is the format of RFC 1950, which HTTP calls deflate.
enum class CompressedFormat : uint8_t { gzip, zlib, zstd };

/// Writes gzip members or zstd frames, each with a checksum.
class StreamCompressor {
 public:
  using Out = std::function<Result<>(ByteView piece)>;
  static constexpr size_t kPieceBytes = 64UL * 1024;

  static std::unique_ptr<StreamCompressor> make(CompressedFormat format, int level);
  StreamCompressor() = default;
  StreamCompressor(const StreamCompressor&) = delete;
  StreamCompressor& operator=(const StreamCompressor&) = delete;
  virtual ~StreamCompressor() = default;

  /// Begins a new member, also if the previous one is incomplete.
  virtual void reset() = 0;
  /// Passes the output to `out`, in pieces of at most kPieceBytes. `last` ends the member. Errors:
  /// compression.no_memory, those of `out`.
  virtual Result<> add(ByteView bytes, bool last, const Out& out) = 0;
  /// Like add(), but appends the output to a string.
  void append(ByteView bytes, bool last, std::string& out);
};

/// Reads a sequence of gzip members or zstd frames in steps of a bounded size.
class StreamDecompressor {
 public:
  static constexpr size_t kStepBytes = 64UL * 1024;

  struct Step {
    size_t consumed = 0;
    size_t produced = 0;
    bool member_ended = false;  // its checksum is right, and all of its bytes are in the output
  };

  /// With `any_window`, a frame of zstd may refer back by more than 128 MiB. It then takes as much memory as it has
  /// produced, so the caller must limit its output.
  static std::unique_ptr<StreamDecompressor> make(CompressedFormat format, bool any_window = false);
  StreamDecompressor() = default;
  StreamDecompressor(const StreamDecompressor&) = delete;
  StreamDecompressor& operator=(const StreamDecompressor&) = delete;
  virtual ~StreamDecompressor() = default;

  /// Appends at most kStepBytes to `out`, and stops at the end of a member. `input` may be empty, because the step
  /// before may have left output. Errors: compression.malformed; compression.no_memory, which says nothing about the
  /// data.
  Result<Step> step(ByteView input, std::string& out);
  /// Decompresses one or more whole members to at most `bytes_max` bytes. Errors: compression.*.
  Result<std::string> all(ByteView input, size_t bytes_max);

 protected:
  /// Writes at most kStepBytes to `to`. Sets `done.produced` also if it fails.
  virtual Result<> decode(ByteView input, char* to, Step& done) = 0;
};

std::string gzip(ByteView bytes);
inline Result<std::string> gunzip(ByteView bytes, size_t bytes_max) {
  return StreamDecompressor::make(CompressedFormat::gzip)->all(bytes, bytes_max);
}

}  // namespace ph

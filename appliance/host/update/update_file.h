// Update files: the signed container that carries one version of the system to an appliance.
//
//   offset   bytes  field
//   0        8      "PHUPDATE"
//   8        4      format, little-endian; kFormat. A newer format is refused
//   12       4      length N of the manifest, little-endian; at most kManifestMax
//   16       64     signature of bytes 0 to 15 and of the manifest: ECDSA P-256 with SHA-256, r and s
//   80       N      manifest, JSON
//   80 + N          chunks: the root file system, its dm-verity hash tree, the unified kernel image (UKI)
//
// The manifest lists the SHA-256 of each chunk, so each chunk is verified before it is written, and an interrupted
// update continues behind the last chunk that the disk holds. A chunk that consists of zeros is not in the file. Chunks
// are not compressed: root file system, kernel and initrd are compressed already.
//
// A part may have an index, `blocks`: base64 of a big-endian BlockSum for each full block of its chunks in the file.
// With it, a machine leaves out the blocks that it has (reuse.h).
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::update {

namespace file_errors {
inline constexpr ErrorCode not_an_update{"update.not_an_update"};
inline constexpr ErrorCode bad_signature{"update.bad_signature"};
inline constexpr ErrorCode bad_manifest{"update.bad_manifest"};
inline constexpr ErrorCode newer_format{"update.newer_format"};
inline constexpr ErrorCode truncated{"update.truncated"};
}  // namespace file_errors

inline constexpr uint32_t kFormat = 1;
inline constexpr size_t kHeaderBytes = 80;
inline constexpr uint32_t kManifestMax = 1024 * 1024;
inline constexpr uint32_t kChunkMax = 4 * 1024 * 1024;
inline constexpr uint64_t kPartMax = 4ULL * 1024 * 1024 * 1024;
inline constexpr uint32_t kBlockBytes = 4096;

/// The CRC-32 of a block, followed by the first four bytes of its SHA-256.
using BlockSum = uint64_t;

struct Range {
  uint64_t offset = 0, bytes = 0;
};

struct Part {
  uint64_t bytes = 0;
  uint32_t chunk_bytes = 0;         // of each chunk but the last one
  std::vector<std::string> chunks;  // SHA-256, lower-case hex; empty: the chunk consists of zeros
  std::vector<BlockSum> blocks;     // empty: the part has no index

  uint32_t bytes_of(size_t chunk) const;
  /// Returns the length of its chunks in the file.
  uint64_t payload_bytes() const;
};

struct Manifest {
  std::string version;
  std::string architecture;   // "x86-64" or "arm64"
  std::string root_hash;      // of dm-verity, 64 hex digits; identifies the build
  std::string readable_from;  // oldest version that reads the disk formats that this version writes
  Part root, verity, uki;

  std::array<const Part*, 3> parts() const { return {&root, &verity, &uki}; }
  /// Returns the length of all chunks that the file contains.
  uint64_t payload_bytes() const;
  /// A version whose own update has an index can also use that of a later one.
  bool has_index() const { return !root.blocks.empty(); }
  /// Returns the UUIDs of the two partitions: the kernel finds them by the halves of the root hash.
  std::string root_uuid() const;
  std::string verity_uuid() const;
};

struct UpdateHeader {
  std::string bytes;  // all bytes before the first chunk
  Manifest manifest;
};

/// Reads at most `into.size()` bytes; 0 at the end.
using ReadBytes = std::function<Result<size_t>(std::span<char> into)>;

/// Reads until `into` is full. An early end is the error "update.truncated".
Result<> read_exactly(const ReadBytes& read, std::span<char> into);

/// Reads a header and checks its form, but not its signature.
Result<UpdateHeader> read_header(const ReadBytes& read);

/// Returns success if one of `keys` (PEM) signed the header.
Result<> verify_signature(const UpdateHeader& header, const std::vector<std::string>& keys);

/// Returns the SHA-256 of `bytes` in hex.
std::string sha256(ByteView bytes);

/// Returns the partition UUID that belongs to one half of a root hash.
std::string uuid_of(std::string_view half);

}  // namespace ph::update

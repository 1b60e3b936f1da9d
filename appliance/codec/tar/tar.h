// Tar archives (POSIX ustar, IEEE 1003.1 "pax") with regular files. Pure.
//
// An archive is a sequence of entries, then two blocks of zeros. An entry is a header block, the bytes of the file, and
// zeros up to the next multiple of kBlock.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::tar {

inline constexpr size_t kBlock = 512;
inline constexpr size_t kNameMax = 100;

namespace errors {
inline constexpr ErrorCode malformed{"tar.malformed"};
}  // namespace errors

struct Entry {
  std::string name;  // at most kNameMax bytes, without NUL
  uint64_t size = 0;
  uint32_t mode = 0600;
  uint64_t modified = 0;  // seconds since 1970
};

/// Returns the header block.
std::string header(const Entry& entry);
/// Returns the number of zeros behind a file of this size.
constexpr size_t padding(uint64_t size) {
  return static_cast<size_t>((kBlock - size % kBlock) % kBlock);
}
/// Returns the end of an archive.
std::string end();

/// Returns the entry of a header block; nullopt for a block of zeros. Entries other than regular files are errors.
Result<std::optional<Entry>> parse_header(ByteView block);

/// Returns true if the bytes begin with a header of POSIX or GNU tar.
bool is_archive(ByteView bytes);

struct File {
  std::string name;
  ByteView bytes;
};
/// Returns the regular files of a complete archive that another program has made. Skips directories and extended
/// headers; links and other entries are errors.
Result<std::vector<File>> read_files(ByteView archive);

}  // namespace ph::tar

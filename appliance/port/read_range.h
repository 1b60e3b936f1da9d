// Reads a part of a file into a string.
#pragma once

#include <string>

#include "port/files.h"

namespace ph::port {

/// Returns fewer than `size` bytes only at the end of the file.
inline Result<std::string> read_range(File& file, uint64_t offset, size_t size) {
  std::string bytes(size, '\0');
  PH_ASSIGN(const size_t got, file.read_at(offset, bytes.data(), bytes.size()));
  bytes.resize(got);
  return bytes;
}

}  // namespace ph::port

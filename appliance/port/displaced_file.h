// Detects that another program has taken a file away from its writer (store/docs/disk_faults.md).
#pragma once

#include <cstdint>
#include <string>

#include "port/files.h"

namespace ph::port {

/// Returns true if the open file was deleted, moved or replaced, or has fewer than the `written` bytes. An append and
/// its sync would still succeed, but the next start would not find the bytes.
/// An I/O error is no evidence of that, so it gives false.
inline bool is_displaced(Files& files, const std::string& path, File& file, uint64_t written) {
  const auto named = files.stat(path);
  const auto open = file.stat();
  if (!named || !open) return false;
  return !*named || (*named)->device != open->device || (*named)->inode != open->inode || open->size < written;
}

}  // namespace ph::port

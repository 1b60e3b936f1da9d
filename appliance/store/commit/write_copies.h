// WriteCopy: the bytes of an append whose file is not synced yet, as an entry of the store (deferred_syncs.h). A start
// writes them to the file again, before any other code reads it.
//
// Store entry w/<u64 key number>; integers are varints unless noted:
//   u8 version; sized path, relative if it is below the data directory; inode; birth time; end of the anchor;
//   u32 CRC-32C of the anchor; offset; the bytes: plain in version 1, and as a zstd frame in version 2
//
// The anchor is the last 64 bytes before the first unsynced append. It identifies the file on a copy of the disk, where
// the inode differs. A file with another inode and another anchor has replaced the original, and stays unchanged.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/compression.h"
#include "port/files.h"
#include "port/keyed_store.h"

namespace ph::commit {

struct FileIdentity {
  uint64_t inode = 0;
  int64_t birth_ns = 0;
  uint64_t anchor_end = 0;
  uint32_t anchor_crc = 0;

  bool has_inode_of(const port::FileStat& file) const { return file.inode == inode && file.birth_ns == birth_ns; }
  auto operator<=>(const FileIdentity&) const = default;
};

struct WriteCopy {
  static constexpr uint64_t kBytesMax = 32 << 10;  // about the bytes that the sync of a growing file writes

  uint64_t number = 0;
  uint64_t offset = 0;
  std::string bytes;
};

/// Returns the identity of a file whose bytes before `anchor_end` are durable. Errors: file.*.
Result<FileIdentity> identify(port::File& file, uint64_t anchor_end);
/// Errors: file.*, also if the file ends before the last byte.
Result<std::string> read_exactly(port::File& file, uint64_t offset, uint64_t size);

std::string copy_key(uint64_t number);
/// `zstd` is null for version 1.
std::string encode_copy(ByteView path, const FileIdentity& file, const WriteCopy& copy, StreamCompressor* zstd);

/// Writes the copies to their file, without a sync. Ends where another program has truncated it, and leaves no hole.
Result<> write_again(port::File& file, const std::vector<WriteCopy>& copies);

/// Writes the stored copies of the paths that begin with `below` to their files, syncs these, and removes the entries.
/// Returns the next unused number. Errors: file.*, of the store, commit.unknown_copy; all entries then stay.
Result<uint64_t> restore_files(port::Files& files, port::KeyedStore& store, const std::string& data_dir,
                               ByteView below = {});
/// The same for entries of a store that does not open. Restores all that it can, and logs the rest.
void salvage_files(port::Files& files, const std::map<std::string, std::string>& entries, const std::string& data_dir);

}  // namespace ph::commit

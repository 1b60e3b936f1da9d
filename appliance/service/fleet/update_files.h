// UpdateFiles: the directory with the updates of a manager or relay. A file has the digest of its header as its name.
// <digest>.part is the beginning of one: an upload, or the copy of a relay. Gateways verify each chunk, so this class
// does not. All functions wait for the disk; run them as jobs, on a copy of the object.
#pragma once

#include <set>
#include <string>

#include "port/files.h"
#include "store/commit/disk_reserve.h"

namespace ph::fleet {

struct UpdateFiles {
  /// A file that was written within this time is not evicted, so two downloads cannot displace each other.
  static constexpr Duration kYoung = 1h;

  port::Files& files;
  const commit::DiskReserve& reserve;
  std::string directory;
  uint64_t bytes_max = 0;
  std::set<std::string> needed;  // names that are never evicted
  WallTime now;

  static std::string partial(const std::string& digest) { return digest + ".part"; }

  /// Returns 0 for a missing file.
  uint64_t size(const std::string& name) const;
  /// Returns at most `bytes`. Errors: file.*
  Result<std::string> read(const std::string& name, uint64_t offset, uint64_t bytes) const;
  /// Evicts the oldest files until `bytes` more fit beside `name`. Errors: file.no_space, file.*
  Result<> make_room(const std::string& name, uint64_t bytes) const;
  /// Writes to a partial file, which must have `offset` bytes; 0 begins it again.
  Result<> append(const std::string& digest, uint64_t offset, ByteView bytes) const;
  /// Makes a partial file durable under its final name.
  Result<> complete(const std::string& digest) const;
  void remove(const std::string& name) const { (void)files.unlink(directory + "/" + name); }  // it may be missing
};

}  // namespace ph::fleet

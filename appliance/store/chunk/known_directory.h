// KnownDirectory: remembers which directory `receiver.dir` is, by its inode and its time of creation. Owned by the
// files sink, on the event plane's loop.
//
// If the disk of that directory is not mounted at a start, its path leads to the empty mount point. Events that were
// written there would be acknowledged, and hidden by the next mount. The device number cannot tell the two apart,
// because it may change with each boot. A marker file could, but consumers would find it among the categories.
//
// Store key f/dir: u8 version 1, sized path, varint inode, varint time of creation (ns; 0: unknown).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "base/result.h"
#include "base/time.h"
#include "port/files.h"
#include "port/keyed_store.h"

namespace ph::chunk {

class KnownDirectory {
 public:
  KnownDirectory(std::string path, port::Files& files, port::KeyedStore& store)
      : path_(std::move(path)), files_(files), store_(store) {}

  /// Returns true if the path led to another directory before. A changed path is the operator's decision, and does not
  /// count. Errors: file.*, of the store.
  Result<bool> replaced() const;
  /// Makes the directory that is there now the known one. Errors: file.*.
  Result<> adopt();
  /// Stores it. A failed write is repeated at the next call.
  void store();
  /// Returns true once a second, until adopt().
  bool check_is_due(Instant now);
  /// Returns the device of the adopted directory; nullopt before adopt().
  std::optional<uint64_t> device() const { return device_; }

 private:
  const std::string path_;
  port::Files& files_;
  port::KeyedStore& store_;
  std::optional<uint64_t> device_;
  Instant next_check_{};
  std::string unstored_;  // the record; empty: it is in the store
};

}  // namespace ph::chunk

// Tools of the sink's writers for the disk thread: a limited set of open files, gathered writes, and a directory for
// bytes that recovery cuts off.
#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "port/files.h"
#include "port/keyed_store.h"
#include "store/chunk/category_entry.h"

namespace ph::chunk {

/// Open files by path. Closes the least recently used first. Returned pointers are valid until the next call.
class OpenFiles {
 public:
  OpenFiles(port::Files& files, size_t max) : files_(files), max_(max) {}

  /// Returns the file with this identity at `path`; nullptr if the path is another file or does not exist.
  Result<port::File*> existing(const std::string& path, FileId id);
  port::File* adopt(const std::string& path, std::unique_ptr<port::File> file);
  /// Returns an open file, which stays open for the caller.
  std::shared_ptr<port::File> share(const std::string& path) const { return by_path_.at(path)->file; }
  void close(const std::string& path);
  size_t size() const { return by_path_.size(); }

 private:
  struct Entry {
    std::string path;
    std::shared_ptr<port::File> file;
  };
  port::Files& files_;
  size_t max_;
  std::list<Entry> recent_;  // most recent first
  std::unordered_map<std::string_view, std::list<Entry>::iterator> by_path_;
};

/// The syncs of one step of a group: one for each file, or a single one of the whole file system if there are many.
/// Each sync of a new file costs a commit of the file system's journal; 3,000 of them would delay all acknowledgements
/// by many seconds.
class GroupSync {
 public:
  GroupSync(port::Files& files, std::string directory, size_t each_max)
      : files_(files), directory_(std::move(directory)), each_max_(each_max) {}
  /// Call before the first write of a step with `expected` files to sync.
  Result<> begin(size_t expected);
  Result<> file(port::File& f) { return whole_ ? Result<>() : f.sync(); }
  Result<> directory(const std::string& path) { return whole_ ? Result<>() : files_.sync_directory(path); }
  /// The same, but together with the others in end(), so that a slow disk delays the group once.
  void file_at_end(std::shared_ptr<port::File> f);
  void directory_at_end(const std::string& path);
  /// Makes all files since begin() durable, or fails for all of them.
  Result<> end();
  /// The step failed: sync further files one by one.
  void abandon();

 private:
  port::Files& files_;
  std::string directory_;
  size_t each_max_;
  std::unique_ptr<port::FileSystem> whole_;
  std::vector<std::shared_ptr<port::File>> files_at_end_;
  std::vector<std::string> directories_at_end_;
};

/// Writes consecutive bytes from many slices with few calls. Small slices are gathered in `buffer`, which the owner
/// keeps between groups; large ones are written directly.
class GatheredWrite {
 public:
  static constexpr size_t kBuffer = 1024 * 1024;
  static constexpr size_t kDirect = 64 * 1024;

  GatheredWrite(port::File& file, uint64_t offset, std::string& buffer) : file_(file), at_(offset), buffer_(buffer) {
    buffer_.clear();
  }
  Result<> add(ByteView bytes);
  Result<> finish();

 private:
  port::File& file_;
  uint64_t at_;
  std::string& buffer_;
};

/// Bytes after the committed size that a crash left behind. They are unacknowledged, so their sender sends them again;
/// the copies are for troubleshooting. At most kFilesMax files are kept. A full disk does not stop a recovery: the
/// bytes are then lost, which is logged.
class CutBytes {
 public:
  static constexpr size_t kFilesMax = 256;

  CutBytes(port::Files& files, std::string directory) : files_(files), directory_(std::move(directory)) {}

  /// Copies [begin, end) of `from` to a new file whose name begins with `name`.
  void save(port::File& from, uint64_t begin, uint64_t end, const std::string& name);
  /// Returns the number of bytes cut so far, saved or not.
  uint64_t bytes() const { return bytes_; }

 private:
  Result<> copy(port::File& from, uint64_t begin, uint64_t end, const std::string& name);
  Result<> make_room();
  port::Files& files_;
  std::string directory_;
  uint64_t bytes_ = 0;
};

/// A synced write without effect. After it succeeds, get() shows reliably if an earlier failed batch is durable,
/// because a store that failed reads its log again first.
Result<> settle_store(port::KeyedStore& store);

/// Creates a directory and its parents durably. Loop or disk thread, only at start.
Result<> make_durable_directory(port::Files& files, const std::string& path);

}  // namespace ph::chunk

// PosixFiles: port::Files on Linux. Every descriptor is close-on-exec. Each call is one or a few system calls; nothing
// is cached. All threads may use it, but only one at a time the same PosixFile.
#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "port/files.h"

namespace ph::io {

class PosixFiles final : public port::Files {
 public:
  /// Closes `directory` to all other users: files below it get mode 0600 and directories 0700, those that are there and
  /// those that this object makes later. The directory need not be there yet. Call this before other threads use the
  /// object. A mode that cannot be changed is logged.
  void keep_private(const std::string& directory);
  /// Prepares this object for a directory in which other users may create and remove entries. New directories below
  /// `directory` are writable for the group if their parents are, independent of the umask, because consumers delete
  /// chunks with the rights of their group. No operation follows a symbolic link below `directory`, and open() accepts
  /// only regular files there, so that other users cannot lead this process to other files. Other
  /// threads may use the object meanwhile.
  void share(const std::string& directory);
  Result<std::unique_ptr<port::File>> open(const std::string& path, port::OpenMode mode) override;
  Result<std::optional<port::FileStat>> stat(const std::string& path) override;
  Result<std::unique_ptr<port::Directory>> open_directory(const std::string& path) override;
  uint32_t user() const override;
  std::optional<uint32_t> user_named(const std::string& name) const override;
  Result<std::vector<port::DirectoryEntry>> list(const std::string& path) override;
  /// Mode 0770 for those it makes, less the umask, or as a default ACL of the parent has it; see also share(). Below a
  /// shared directory the error is "file.denied" if `path` exists and this process cannot make entries in it.
  Result<> make_directories(const std::string& path) override;
  Result<> rename(const std::string& from, const std::string& to) override;
  Result<> rename_new(const std::string& from, const std::string& to) override;
  Result<> unlink(const std::string& path) override;
  Result<> remove_directory(const std::string& path) override;
  Result<> replace_symlink(const std::string& target, const std::string& link) override;
  Result<std::string> read_symlink(const std::string& path) override;
  Result<> sync_directory(const std::string& path) override;
  Result<> sync_together(const std::vector<port::File*>& files, const std::vector<std::string>& directories) override;
  Result<port::DiskSpace> space(const std::string& path) override;
  Result<std::unique_ptr<port::FileSystem>> file_system(const std::string& path) override;

 private:
  Result<> move(const std::string& from, const std::string& to, unsigned flags);
  std::vector<std::string> private_;
  std::shared_ptr<const std::vector<std::string>> shared() const;

  mutable std::mutex mutex_;  // protects shared_
  std::shared_ptr<const std::vector<std::string>> shared_ = std::make_shared<std::vector<std::string>>();
};

/// An Error with the file_errors code that fits errno; detail "<path>: <strerror>".
std::unexpected<Error> file_error(std::string_view path, int os_error);

}  // namespace ph::io

// ShareFiles: port::Files for paths that may lie on a file share. There, each call goes through ShareCalls, and so do
// those on the files and directories that it opens. Local paths are passed on. All threads may use it.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "io/share_table.h"
#include "port/files.h"

namespace ph::io {

class ShareFiles final : public port::Files {
 public:
  /// A call that is overdue keeps `files` alive.
  ShareFiles(std::shared_ptr<port::Files> files, std::shared_ptr<ShareTable> table)
      : files_(std::move(files)), table_(std::move(table)) {}

  /// It is limited at first. A change also applies to open files, and to calls that wait.
  void set_patience(port::Patience patience) { *patience_ = patience; }
  /// Returns the Result of `work`, which uses `path` and owns all that it uses.
  template <class Work>
  auto call(const std::string& path, ShareCalls::Kind kind, Work work) {
    const auto share = table_->resolve(path).share;
    return share ? share->call(std::move(work), kind, *patience_) : work();
  }

  Result<std::unique_ptr<port::File>> open(const std::string& path, port::OpenMode mode) override;
  Result<std::optional<port::FileStat>> stat(const std::string& path) override;
  Result<std::unique_ptr<port::Directory>> open_directory(const std::string& path) override;
  uint32_t user() const override { return files_->user(); }
  std::optional<uint32_t> user_named(const std::string& name) const override { return files_->user_named(name); }
  Result<std::vector<port::DirectoryEntry>> list(const std::string& path) override;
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
  const std::shared_ptr<port::Files> files_;
  const std::shared_ptr<ShareTable> table_;
  const std::shared_ptr<ShareCalls::Patience> patience_ =
      std::make_shared<ShareCalls::Patience>(port::Patience::limited);
};

}  // namespace ph::io

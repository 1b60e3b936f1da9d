#include "io/share_files.h"

#include <algorithm>

#include "port/read_range.h"

namespace ph::io {
namespace {

using CallKind = ShareCalls::Kind;

/// The way to a share. Calls are direct if `share` is null.
struct ShareAccess {
  std::shared_ptr<ShareCalls> share;
  std::shared_ptr<ShareCalls::Patience> patience;

  template <class Work>
  auto call(Work work, CallKind kind = CallKind::read) const {
    return share ? share->call(std::move(work), kind, *patience) : work();
  }
};

/// An open file, directory, listing or file system.
template <class Handle>
class OnShare {
 public:
  OnShare(std::shared_ptr<Handle> handle, ShareAccess access)
      : access_(std::move(access)), handle_(std::move(handle)) {}
  OnShare(const OnShare&) = delete;
  OnShare& operator=(const OnShare&) = delete;
  ~OnShare() {
    if (access_.share) access_.share->dispose(std::move(handle_));
  }

  template <class Work>
  auto call(Work work, CallKind kind = CallKind::read) const {
    return call_on(access_, std::move(work), kind);
  }
  template <class Work>
  auto call_on(const ShareAccess& other, Work work, CallKind kind = CallKind::read) const {
    return other.call([handle = handle_, owned = std::move(work)] { return owned(*handle); }, kind);
  }
  const ShareAccess& access() const { return access_; }
  const std::shared_ptr<Handle>& handle() const { return handle_; }

 private:
  const ShareAccess access_;
  std::shared_ptr<Handle> handle_;
};

class ShareFile final : public port::File {
 public:
  ShareFile(std::unique_ptr<port::File> file, ShareAccess access) : file_(std::move(file), std::move(access)) {}

  /// An overdue read must not write to the caller's buffer.
  Result<size_t> read_at(uint64_t offset, char* into, size_t size) override {
    PH_ASSIGN(const std::string bytes,
              file_.call([offset, size](File& file) { return port::read_range(file, offset, size); }));
    return bytes.copy(into, size);
  }
  Result<> write_at(uint64_t offset, ByteView bytes) override {
    return file_.call([offset, copy = std::string(bytes)](File& file) { return file.write_at(offset, copy); },
                      CallKind::write);
  }
  Result<> truncate(uint64_t size) override {
    return file_.call([size](File& file) { return file.truncate(size); }, CallKind::write);
  }
  Result<> set_modified(int64_t wall_ns) override {
    return file_.call([wall_ns](File& file) { return file.set_modified(wall_ns); }, CallKind::write);
  }
  Result<> sync() override {
    return file_.call([](File& file) { return file.sync(); }, CallKind::write);
  }
  Result<port::FileStat> stat() override {
    return file_.call([](File& file) { return file.stat(); });
  }
  Result<port::Extent> data_from(uint64_t offset) override {
    return file_.call([offset](File& file) { return file.data_from(offset); });
  }
  /// No lease can show that another machine has the file open.
  port::Lease take_lease() override { return port::Lease::unsupported; }
  bool lease_intact() override { return false; }
  void release_lease() override {}
  bool try_lock_shared() override {
    return file_.call([](File& file) { return Result<bool>(file.try_lock_shared()); }).value_or(true);
  }
  void unlock() override {
    (void)file_.call([](File& file) {
      file.unlock();
      return Result<>();
    });
  }

 private:
  OnShare<port::File> file_;
};

class ShareListing final : public port::Listing {
 public:
  ShareListing(std::unique_ptr<port::Listing> listing, ShareAccess access)
      : listing_(std::move(listing), std::move(access)) {}
  Result<std::vector<port::DirectoryEntry>> next(size_t max) override {
    return listing_.call([max](Listing& listing) { return listing.next(max); });
  }

 private:
  OnShare<port::Listing> listing_;
};

class ShareFileSystem final : public port::FileSystem {
 public:
  ShareFileSystem(std::unique_ptr<port::FileSystem> system, ShareAccess access)
      : system_(std::move(system), std::move(access)) {}
  Result<> sync() override {
    return system_.call([](FileSystem& system) { return system.sync(); }, CallKind::write);
  }

 private:
  OnShare<port::FileSystem> system_;
};

/// A directory on a share, or a local one with a share below it. All of its subdirectories are of this class, so that
/// an entry can be moved between any two of them.
class ShareDirectory final : public port::Directory {
 public:
  ShareDirectory(std::unique_ptr<port::Directory> directory, ShareAccess access, std::string path,
                 std::shared_ptr<ShareTable> table)
      : directory_(std::move(directory), std::move(access)), path_(std::move(path)), table_(std::move(table)) {}

  Result<port::FileStat> stat() override {
    return directory_.call([](Directory& in) { return in.stat(); });
  }
  Result<std::vector<port::DirectoryEntry>> list() override {
    return directory_.call([](Directory& in) { return in.list(); });
  }
  Result<std::unique_ptr<port::Listing>> begin_listing() override {
    PH_ASSIGN(auto listing, directory_.call([](Directory& in) { return in.begin_listing(); }));
    return std::make_unique<ShareListing>(std::move(listing), directory_.access());
  }
  Result<std::optional<port::FileStat>> stat(const std::string& name) override {
    return directory_.call_on(access_of(name), [name](Directory& in) { return in.stat(name); });
  }
  Result<std::unique_ptr<port::File>> open(const std::string& name) override {
    const ShareAccess access = access_of(name);
    PH_ASSIGN(auto file, directory_.call_on(access, [name](Directory& in) { return in.open(name); }));
    if (!access.share) return file;
    return std::make_unique<ShareFile>(std::move(file), access);
  }
  Result<std::unique_ptr<port::Directory>> open_directory(const std::string& name) override {
    const ShareAccess access = access_of(name);
    PH_ASSIGN(auto inner, directory_.call_on(access, [name](Directory& in) { return in.open_directory(name); }));
    return std::make_unique<ShareDirectory>(std::move(inner), access, path_ + "/" + name, table_);
  }
  Result<> make_private(const std::string& name) override {
    return directory_.call([name](Directory& in) { return in.make_private(name); }, CallKind::change);
  }
  Result<> rename_new(const std::string& name, port::Directory& to, const std::string& new_name) override {
    const auto* const other = dynamic_cast<const ShareDirectory*>(&to);
    if (!other) return fail(port::file_errors::failed, path_ + ": a file share was mounted or unmounted");
    return directory_.call([name, into = other->directory_.handle(),
                            new_name](Directory& in) { return in.rename_new(name, *into, new_name); },
                           CallKind::change);
  }
  Result<> unlink(const std::string& name) override {
    return directory_.call([name](Directory& in) { return in.unlink(name); }, CallKind::change);
  }
  Result<> sync() override {
    return directory_.call([](Directory& in) { return in.sync(); }, CallKind::write);
  }

 private:
  /// A directory stays on its share if that is detached while it is open.
  ShareAccess access_of(const std::string& name) const {
    auto share = table_->find(path_ + "/" + name).share;
    return share ? ShareAccess{std::move(share), directory_.access().patience} : directory_.access();
  }

  OnShare<port::Directory> directory_;
  std::string path_;
  std::shared_ptr<ShareTable> table_;
};

}  // namespace

Result<std::unique_ptr<port::File>> ShareFiles::open(const std::string& path, port::OpenMode mode) {
  const ShareAccess access{table_->resolve(path).share, patience_};
  PH_ASSIGN(auto file, access.call([files = files_, path, mode] { return files->open(path, mode); },
                                   mode == port::OpenMode::read ? CallKind::read : CallKind::change));
  if (!access.share) return file;
  return std::make_unique<ShareFile>(std::move(file), access);
}

Result<std::optional<port::FileStat>> ShareFiles::stat(const std::string& path) {
  return call(path, CallKind::read, [files = files_, path] { return files->stat(path); });
}

Result<std::unique_ptr<port::Directory>> ShareFiles::open_directory(const std::string& path) {
  ShareTable::Place place = table_->resolve(path);
  const ShareAccess access{place.share, patience_};
  PH_ASSIGN(auto opened, access.call([files = files_, path] { return files->open_directory(path); }));
  if (!place.share && place.below.empty()) return opened;
  return std::make_unique<ShareDirectory>(std::move(opened), access, std::move(place.path), table_);
}

/// A large directory is slow on a healthy share, too.
Result<std::vector<port::DirectoryEntry>> ShareFiles::list(const std::string& path) {
  return call(path, CallKind::write, [files = files_, path] { return files->list(path); });
}

Result<> ShareFiles::make_directories(const std::string& path) {
  return call(path, CallKind::change, [files = files_, path] { return files->make_directories(path); });
}

Result<> ShareFiles::rename(const std::string& from, const std::string& to) {
  return call(to, CallKind::change, [files = files_, from, to] { return files->rename(from, to); });
}

Result<> ShareFiles::rename_new(const std::string& from, const std::string& to) {
  return call(to, CallKind::change, [files = files_, from, to] { return files->rename_new(from, to); });
}

Result<> ShareFiles::unlink(const std::string& path) {
  return call(path, CallKind::change, [files = files_, path] { return files->unlink(path); });
}

Result<> ShareFiles::remove_directory(const std::string& path) {
  return call(path, CallKind::change, [files = files_, path] { return files->remove_directory(path); });
}

Result<> ShareFiles::replace_symlink(const std::string& target, const std::string& link) {
  return call(link, CallKind::change, [files = files_, target, link] { return files->replace_symlink(target, link); });
}

Result<std::string> ShareFiles::read_symlink(const std::string& path) {
  return call(path.substr(0, path.rfind('/')), CallKind::read,
              [files = files_, path] { return files->read_symlink(path); });
}

Result<> ShareFiles::sync_directory(const std::string& path) {
  return call(path, CallKind::write, [files = files_, path] { return files->sync_directory(path); });
}

/// The open files make their own calls.
Result<> ShareFiles::sync_together(const std::vector<port::File*>& files, const std::vector<std::string>& directories) {
  if (std::ranges::none_of(directories, [this](const std::string& path) { return !!table_->resolve(path).share; }))
    return files_->sync_together(files, directories);
  PH_TRY(files_->sync_together(files, {}));
  for (const std::string& path : directories) PH_TRY(sync_directory(path));
  return {};
}

Result<port::DiskSpace> ShareFiles::space(const std::string& path) {
  const ShareAccess access{table_->resolve(path).share, patience_};
  if (access.share && access.share->stops_loop()) return access.share->latest_space(path);
  return access.call([files = files_, path] { return files->space(path); });
}

Result<std::unique_ptr<port::FileSystem>> ShareFiles::file_system(const std::string& path) {
  const ShareAccess access{table_->resolve(path).share, patience_};
  PH_ASSIGN(auto opened, access.call([files = files_, path] { return files->file_system(path); }));
  return std::make_unique<ShareFileSystem>(std::move(opened), access);
}

}  // namespace ph::io

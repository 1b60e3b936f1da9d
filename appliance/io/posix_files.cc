#include "io/posix_files.h"

#include <dirent.h>
#include <fcntl.h>
#include <pwd.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <memory>
#include <system_error>
#include <thread>

#include "base/log.h"
#include "io/deleted_files.h"
#include "io/descriptor.h"
#include "io/write_lease.h"

namespace ph::io {
namespace {

using port::FileKind;

FileKind kind_of(mode_t mode) {
  if (S_ISREG(mode)) return FileKind::regular;
  if (S_ISDIR(mode)) return FileKind::directory;
  if (S_ISLNK(mode)) return FileKind::symlink;
  return FileKind::other;
}

int open_retrying(const std::string& path, int flags, mode_t mode = 0, int directory = AT_FDCWD) {
  int descriptor = 0;
  do {
    descriptor = ::openat(directory, path.c_str(), flags | O_CLOEXEC, mode);
  } while (descriptor < 0 && errno == EINTR);
  return descriptor;
}

/// statx of `path` under `directory`; 0 or errno.
int stat_into(int directory, const char* path, int flags, port::FileStat& out) {
  struct statx raw{};
  if (::statx(directory, path, flags | AT_STATX_SYNC_AS_STAT, STATX_BASIC_STATS | STATX_BTIME, &raw) != 0) return errno;
  auto nanoseconds = [](const statx_timestamp& t) { return t.tv_sec * 1'000'000'000 + t.tv_nsec; };
  out.kind = kind_of(raw.stx_mode);
  out.device = makedev(raw.stx_dev_major, raw.stx_dev_minor);
  out.inode = raw.stx_ino;
  out.birth_ns = (raw.stx_mask & STATX_BTIME) != 0 ? nanoseconds(raw.stx_btime) : 0;
  out.modified_ns = nanoseconds(raw.stx_mtime);
  out.size = raw.stx_size;
  out.links = raw.stx_nlink;
  out.owner = raw.stx_uid;
  out.group = raw.stx_gid;
  out.mode = raw.stx_mode & 07777U;
  out.allocated = raw.stx_blocks * 512;
  return 0;
}

class PosixFile final : public port::File {
 public:
  /// `close` may be null.
  PosixFile(std::string path, Descriptor descriptor, void (*close)(Descriptor))
      : path_(std::move(path)), descriptor_(std::move(descriptor)), close_(close) {}
  ~PosixFile() override {
    if (close_) close_(std::move(descriptor_));
  }

  Result<size_t> read_at(uint64_t offset, char* into, size_t size) override {
    size_t have = 0;
    while (have < size) {
      ssize_t got = ::pread(fd(), into + have, size - have, static_cast<off_t>(offset + have));
      if (got < 0 && errno == EINTR) continue;
      if (got < 0) return file_error(path_, errno);
      if (got == 0) break;
      have += static_cast<size_t>(got);
    }
    return have;
  }

  Result<> write_at(uint64_t offset, ByteView bytes) override {
    size_t done = 0;
    while (done < bytes.size()) {
      ssize_t put = ::pwrite(fd(), bytes.data() + done, bytes.size() - done, static_cast<off_t>(offset + done));
      if (put < 0 && errno == EINTR) continue;
      if (put < 0) return file_error(path_, errno);
      if (put == 0) return file_error(path_, EIO);
      done += static_cast<size_t>(put);
    }
    return {};
  }

  Result<> sync() override {
    // Never again after EINTR or any failure: a second fdatasync would report success for pages that are lost.
    if (::fdatasync(fd()) != 0) return file_error(path_, errno);
    return {};
  }

  Result<> truncate(uint64_t size) override {
    while (::ftruncate(fd(), static_cast<off_t>(size)) != 0)
      if (errno != EINTR) return file_error(path_, errno);
    return {};
  }

  Result<port::FileStat> stat() override {
    port::FileStat out;
    if (int os_error = stat_into(fd(), "", AT_EMPTY_PATH, out)) return file_error(path_, os_error);
    return out;
  }

  Result<> set_modified(int64_t wall_ns) override {
    const timespec times[] = {{0, UTIME_OMIT}, {wall_ns / 1'000'000'000, wall_ns % 1'000'000'000}};
    if (::futimens(fd(), times) != 0) return file_error(path_, errno);
    return {};
  }

  Result<port::Extent> data_from(uint64_t offset) override {
    const off_t first = ::lseek(fd(), static_cast<off_t>(offset), SEEK_DATA);
    if (first < 0 && errno == ENXIO) {
      PH_ASSIGN(port::FileStat now, stat());
      return port::Extent{std::max(now.size, offset), std::max(now.size, offset)};
    }
    if (first < 0 && (errno == EINVAL || errno == EOPNOTSUPP)) return port::File::data_from(offset);
    if (first < 0) return file_error(path_, errno);
    const off_t last = ::lseek(fd(), first, SEEK_HOLE);
    if (last < 0) return file_error(path_, errno);
    return port::Extent{static_cast<uint64_t>(first), static_cast<uint64_t>(last)};
  }

  bool try_lock_shared() override { return ::flock(fd(), LOCK_SH | LOCK_NB) == 0 || errno != EWOULDBLOCK; }
  void unlock() override { (void)::flock(fd(), LOCK_UN); }
  port::Lease take_lease() override { return take_write_lease(fd()); }
  bool lease_intact() override { return ::fcntl(fd(), F_GETLEASE) == F_WRLCK; }
  void release_lease() override { (void)::fcntl(fd(), F_SETLEASE, F_UNLCK); }

 private:
  int fd() const { return descriptor_.get(); }
  std::string path_;
  Descriptor descriptor_;
  void (*close_)(Descriptor);
};

class PosixFileSystem final : public port::FileSystem {
 public:
  PosixFileSystem(std::string path, Descriptor descriptor)
      : path_(std::move(path)), descriptor_(std::move(descriptor)) {}

  Result<> sync() override {
    if (::syncfs(descriptor_.get()) != 0) return file_error(path_, errno);
    return {};
  }

 private:
  std::string path_;
  Descriptor descriptor_;  // the kernel reports errors since it was opened
};

/// Takes the rights of group and others from everything in an open directory, which this function closes.
void make_private(Descriptor directory, const std::string& path) {
  auto restrict_mode = [](int at, const char* name, const struct stat& found, const std::string& full) {
    const mode_t mode = found.st_mode & (S_ISDIR(found.st_mode) ? S_IRWXU : S_IRUSR | S_IWUSR);
    if ((found.st_mode & 07777) == mode) return;
    const int failed = name ? ::fchmodat(at, name, mode, 0) : ::fchmod(at, mode);
    if (failed) log_warn("private_mode_not_set", {{"path", full}, {"error", std::strerror(errno)}});
  };
  struct stat found{};
  if (::fstat(directory.get(), &found) == 0) restrict_mode(directory.get(), nullptr, found, path);
  const int listed = ::openat(directory.get(), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  std::unique_ptr<DIR, int (*)(DIR*)> entries(listed < 0 ? nullptr : ::fdopendir(listed), &::closedir);
  while (const dirent* entry = entries ? ::readdir(entries.get()) : nullptr) {
    const std::string name = entry->d_name, full = path + "/" + name;
    if (name == "." || name == ".." || ::fstatat(directory.get(), name.c_str(), &found, AT_SYMLINK_NOFOLLOW) != 0)
      continue;
    if (S_ISDIR(found.st_mode)) {
      Descriptor inner(::openat(directory.get(), name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
      if (inner.get() >= 0) make_private(std::move(inner), full);
    } else if (S_ISREG(found.st_mode)) {
      restrict_mode(directory.get(), name.c_str(), found, full);
    }
  }
}

bool lies_in(const std::string& directory, const std::string& path) {
  return path.starts_with(directory) && (path.size() == directory.size() || path[directory.size()] == '/');
}
bool lies_in(const std::vector<std::string>& directories, const std::string& path) {
  return std::ranges::any_of(directories, [&](const std::string& directory) { return lies_in(directory, path); });
}

Result<> outcome(int returned, std::string_view path) {
  if (returned == 0) return {};
  return file_error(path, errno);
}

/// Where a path leads: an open directory and an entry in it. Below a shared directory the way there is opened part by
/// part without symbolic links, because other users can put them there; all other paths are used as they are.
class Place {
 public:
  Place(const std::vector<std::string>& shared, const std::string& path) : name_(path) {
    for (const std::string& root : shared) {
      if (!lies_in(root, path)) continue;
      const size_t below = path.find_first_not_of('/', root.size());
      if (below == path.npos) continue;
      walk(root, path.substr(below));
      return;
    }
  }
  /// Returns whether the entry lies below a shared directory.
  bool shared() const { return shared_; }
  /// Returns the errno of the way to the entry; 0 if it is open.
  int error() const { return error_; }
  /// Opens the entry. If that fails, the descriptor is below 0 and errno is set.
  Descriptor open(int flags, mode_t mode = 0) const {
    if (error_ == 0) return Descriptor(open_retrying(name_, flags | (shared_ ? O_NOFOLLOW : 0), mode, at()));
    errno = error_;
    return Descriptor(-1);
  }
  /// Returns the outcome of a system call, which is made if the way to the entry is open.
  template <typename Call>
  int call(Call&& made) const {
    if (error_ == 0) return made(at(), name_.c_str());
    errno = error_;
    return -1;
  }

 private:
  int at() const { return shared_ ? directory_.get() : AT_FDCWD; }
  void walk(const std::string& root, std::string rest) {
    shared_ = true;
    directory_ = Descriptor(open_retrying(root, O_PATH | O_DIRECTORY));
    while (directory_.get() >= 0) {
      while (rest.ends_with('/')) rest.pop_back();
      const size_t end = rest.find('/');
      name_ = rest.substr(0, end);
      if (name_ == "..") errno = EACCES;
      if (name_ == "..") break;
      if (end == rest.npos) return;
      rest.erase(0, rest.find_first_not_of('/', end));
      directory_ = Descriptor(open_retrying(name_, O_PATH | O_DIRECTORY | O_NOFOLLOW, 0, directory_.get()));
    }
    error_ = errno == ELOOP ? ENOTDIR : errno;
  }

  bool shared_ = false;
  int error_ = 0;
  Descriptor directory_{-1};
  std::string name_;
};

/// Returns whether this process may list an open directory and change its entries; if not, errno is set.
bool may_change(int directory) {
  constexpr int kRights = R_OK | W_OK | X_OK;
  if (::faccessat(directory, ".", kRights, AT_EACCESS) == 0) return true;
  // A sandbox without the newer system call for AT_EACCESS refuses it with this error.
  return errno == EPERM && ::faccessat(directory, ".", kRights, 0) == 0;
}

/// Gives a new directory the rights that the group has in its parent, if the umask took them.
void inherit_group_rights(const Place& place, const std::string& path) {
  const Descriptor directory = place.open(O_RDONLY | O_DIRECTORY);
  struct stat made{}, parent{};
  if (::fstat(directory.get(), &made) != 0 || ::fstatat(directory.get(), "..", &parent, 0) != 0) return;
  const mode_t mode = (made.st_mode & 07777) | (parent.st_mode & S_IRWXG);
  if (mode == (made.st_mode & 07777)) return;
  if (::fchmod(directory.get(), mode) != 0)
    log_warn("group_rights_not_set", {{"path", path}, {"error", std::strerror(errno)}});
}

class PosixListing final : public port::Listing {
 public:
  PosixListing(std::string path, DIR* directory) : path_(std::move(path)), directory_(directory, &::closedir) {}
  Result<std::vector<port::DirectoryEntry>> next(size_t max) override;

 private:
  std::string path_;
  std::unique_ptr<DIR, int (*)(DIR*)> directory_;
};

Result<std::vector<port::DirectoryEntry>> PosixListing::next(size_t max) {
  std::vector<port::DirectoryEntry> entries;
  while (entries.size() < max) {
    errno = 0;
    const dirent* entry = ::readdir(directory_.get());
    if (!entry && errno != 0) return file_error(path_, errno);
    if (!entry) break;
    std::string name = entry->d_name;
    if (name == "." || name == "..") continue;
    auto kind = FileKind::other;
    if (entry->d_type == DT_UNKNOWN) {
      port::FileStat found;
      // An entry that is gone by now is listed as `other`.
      if (stat_into(::dirfd(directory_.get()), name.c_str(), AT_SYMLINK_NOFOLLOW, found) == 0) kind = found.kind;
    } else {
      kind = kind_of(DTTOIF(entry->d_type));
    }
    entries.push_back({std::move(name), kind, entry->d_ino});
  }
  return entries;
}

/// Begins to list an open directory; a descriptor below 0 is the error in errno.
Result<std::unique_ptr<port::Listing>> listing_of(Descriptor descriptor, const std::string& path) {
  DIR* const directory = descriptor.get() < 0 ? nullptr : ::fdopendir(descriptor.get());
  if (!directory) return file_error(path, errno);
  descriptor.release();
  return std::make_unique<PosixListing>(path, directory);
}

Result<std::vector<port::DirectoryEntry>> entries_of(Descriptor descriptor, const std::string& path) {
  PH_ASSIGN(const auto listing, listing_of(std::move(descriptor), path));
  return listing->next(SIZE_MAX);
}

class PosixDirectory final : public port::Directory {
 public:
  PosixDirectory(std::string path, Descriptor descriptor)
      : path_(std::move(path)), descriptor_(std::move(descriptor)) {}

  Result<port::FileStat> stat() override {
    port::FileStat out;
    if (int os_error = stat_into(fd(), "", AT_EMPTY_PATH, out)) return file_error(path_, os_error);
    return out;
  }
  Result<std::vector<port::DirectoryEntry>> list() override {
    return entries_of(Descriptor(open_retrying(".", O_RDONLY | O_DIRECTORY, 0, fd())), path_);
  }
  Result<std::unique_ptr<port::Listing>> begin_listing() override {
    return listing_of(Descriptor(open_retrying(".", O_RDONLY | O_DIRECTORY, 0, fd())), path_);
  }
  Result<std::optional<port::FileStat>> stat(const std::string& name) override {
    port::FileStat out;
    const int os_error = stat_into(fd(), name.c_str(), AT_SYMLINK_NOFOLLOW, out);
    if (os_error == ENOENT) return std::nullopt;
    if (os_error) return file_error(at(name), os_error);
    return out;
  }
  Result<std::unique_ptr<port::File>> open(const std::string& name) override {
    // O_NONBLOCK: a FIFO that took the file's name since it was listed does not block the open.
    Descriptor opened(open_retrying(name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY, 0, fd()));
    if (opened.get() < 0) return file_error(at(name), errno);
    auto file = std::make_unique<PosixFile>(at(name), std::move(opened), &close_foreign_reader);
    PH_ASSIGN(port::FileStat found, file->stat());
    if (found.kind != FileKind::regular) return fail(port::file_errors::failed, at(name) + ": not a regular file");
    return file;
  }
  Result<std::unique_ptr<port::Directory>> open_directory(const std::string& name) override {
    Descriptor opened(open_retrying(name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW, 0, fd()));
    if (opened.get() < 0) return file_error(at(name), errno == ELOOP ? ENOTDIR : errno);
    return std::make_unique<PosixDirectory>(at(name), std::move(opened));
  }
  Result<> make_private(const std::string& name) override {
    if (::mkdirat(fd(), name.c_str(), 0700) != 0 && errno != EEXIST) return file_error(at(name), errno);
    Descriptor made(open_retrying(name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW, 0, fd()));
    if (made.get() < 0 && errno != ENOTDIR && errno != ELOOP) return file_error(at(name), errno);
    if (made.get() < 0) return fail(port::file_errors::denied, at(name) + ": not a directory");
    port::FileStat found;
    if (int os_error = stat_into(made.get(), "", AT_EMPTY_PATH, found)) return file_error(at(name), os_error);
    if (found.owner != ::geteuid())
      return fail(port::file_errors::denied, at(name) + ": belongs to user " + std::to_string(found.owner));
    if ((found.mode & 077U) != 0 && ::fchmod(made.get(), 0700) != 0) return file_error(at(name), errno);
    return {};
  }
  Result<> rename_new(const std::string& name, port::Directory& to, const std::string& new_name) override {
    const auto& other = static_cast<const PosixDirectory&>(to);
    return outcome(::renameat2(fd(), name.c_str(), other.fd(), new_name.c_str(), RENAME_NOREPLACE),
                   at(name) + " to " + other.at(new_name));
  }
  Result<> unlink(const std::string& name) override {
    note_deletion(fd(), name.c_str());
    return outcome(::unlinkat(fd(), name.c_str(), 0), at(name));
  }
  Result<> sync() override { return outcome(::fsync(fd()), path_); }

 private:
  int fd() const { return descriptor_.get(); }
  std::string at(const std::string& name) const { return path_ + "/" + name; }  // for messages
  std::string path_;
  Descriptor descriptor_;
};

}  // namespace

std::unexpected<Error> file_error(std::string_view path, int os_error) {
  switch (os_error) {
    case ENOENT:
    case ENOTDIR:
      return fail_errno(port::file_errors::not_found, path, os_error);
    case EEXIST:
    case ENOTEMPTY:
      return fail_errno(port::file_errors::exists, path, os_error);
    case ENOSPC:
    case EDQUOT:
      return fail_errno(port::file_errors::no_space, path, os_error);
    case EACCES:
    case EPERM:
    case EROFS:
      return fail_errno(port::file_errors::denied, path, os_error);
    default:
      return fail_errno(port::file_errors::failed, path, os_error);
  }
}

void PosixFiles::keep_private(const std::string& directory) {
  private_.push_back(directory);
  Descriptor there(open_retrying(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
  if (there.get() >= 0) make_private(std::move(there), directory);
}

Result<std::unique_ptr<port::File>> PosixFiles::open(const std::string& path, port::OpenMode mode) {
  int flags = 0;
  switch (mode) {
    case port::OpenMode::read:
      flags = O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY;
      break;
    case port::OpenMode::write_create:
      flags = O_RDWR | O_CREAT | O_NOCTTY;
      break;
    case port::OpenMode::write_new:
      flags = O_RDWR | O_CREAT | O_EXCL | O_NOCTTY;
      break;
  }
  const Place place(*shared(), path);
  if (place.shared()) flags |= O_NONBLOCK;  // another process may hold a lease on the file, or have put a FIFO there
  Descriptor descriptor = place.open(flags, lies_in(private_, path) ? 0600 : 0640);
  const bool foreign = place.shared() && (errno == ELOOP || errno == EISDIR || errno == ENXIO || errno == EWOULDBLOCK);
  if (descriptor.get() < 0) return file_error(path, foreign ? EACCES : errno);
  auto file =
      std::make_unique<PosixFile>(path, std::move(descriptor), mode == port::OpenMode::read ? &close_reader : nullptr);
  if (!place.shared()) return file;
  PH_ASSIGN(port::FileStat found, file->stat());
  if (found.kind != FileKind::regular) return fail(port::file_errors::denied, path + ": not a regular file");
  return file;
}

Result<std::optional<port::FileStat>> PosixFiles::stat(const std::string& path) {
  port::FileStat out;
  const Place place(*shared(), path);
  const int os_error = place.error() != 0 ? place.error() : place.call([&](int at, const char* name) {
    return stat_into(at, name, AT_SYMLINK_NOFOLLOW, out);
  });
  if (os_error == ENOENT || os_error == ENOTDIR) return std::nullopt;
  if (os_error) return file_error(path, os_error);
  return out;
}

Result<std::vector<port::DirectoryEntry>> PosixFiles::list(const std::string& path) {
  return entries_of(Place(*shared(), path).open(O_RDONLY | O_DIRECTORY), path);
}

Result<std::unique_ptr<port::Directory>> PosixFiles::open_directory(const std::string& path) {
  const Place place(*shared(), path);
  Descriptor descriptor = place.open(O_RDONLY | O_DIRECTORY);
  if (descriptor.get() < 0) return file_error(path, errno);
  return std::make_unique<PosixDirectory>(path, std::move(descriptor));
}

void PosixFiles::share(const std::string& directory) {
  const std::lock_guard lock(mutex_);
  auto more = std::make_shared<std::vector<std::string>>(*shared_);
  more->push_back(directory);
  shared_ = std::move(more);
}

std::shared_ptr<const std::vector<std::string>> PosixFiles::shared() const {
  const std::lock_guard lock(mutex_);
  return shared_;
}

uint32_t PosixFiles::user() const {
  return ::geteuid();
}

Result<> PosixFiles::make_directories(const std::string& path) {
  for (size_t end = 0; end != path.npos;) {
    end = path.find('/', end + 1);
    const std::string part = path.substr(0, end);
    const mode_t mode = lies_in(private_, part) ? 0700 : 0770;
    const Place place(*shared(), part);
    const bool made = place.call([&](int at, const char* name) { return ::mkdirat(at, name, mode); }) == 0;
    if (!made && errno != EEXIST) return file_error(part, errno);
    if (made && lies_in(*shared(), part)) inherit_group_rights(place, part);
  }
  const Place place(*shared(), path);
  PH_ASSIGN(auto found, stat(path));
  if (found && found->kind == FileKind::symlink && !place.shared()) {  // a link to a directory serves as one
    struct stat target{};
    if (::stat(path.c_str(), &target) != 0) return file_error(path, errno);
    found->kind = kind_of(target.st_mode);
  }
  if (!found || found->kind != FileKind::directory) return file_error(path, EEXIST);
  if (!place.shared()) return {};
  const Descriptor directory = place.open(O_PATH | O_DIRECTORY);
  return outcome(may_change(directory.get()) ? 0 : -1, path);
}

Result<> PosixFiles::rename(const std::string& from, const std::string& to) {
  return move(from, to, 0);
}

Result<> PosixFiles::rename_new(const std::string& from, const std::string& to) {
  return move(from, to, RENAME_NOREPLACE);
}

Result<> PosixFiles::move(const std::string& from, const std::string& to, unsigned flags) {
  const Place source(*shared(), from), target(*shared(), to);
  const int moved = source.call([&](int from_at, const char* old_name) {
    return target.call([&](int to_at, const char* new_name) {
      return flags == 0 ? ::renameat(from_at, old_name, to_at, new_name)
                        : ::renameat2(from_at, old_name, to_at, new_name, flags);
    });
  });
  return outcome(moved, from + " to " + to);
}

Result<> PosixFiles::unlink(const std::string& path) {
  return outcome(Place(*shared(), path).call([](int at, const char* name) { return ::unlinkat(at, name, 0); }), path);
}
Result<> PosixFiles::remove_directory(const std::string& path) {
  const Place place(*shared(), path);
  return outcome(place.call([](int at, const char* name) { return ::unlinkat(at, name, AT_REMOVEDIR); }), path);
}

Result<> PosixFiles::replace_symlink(const std::string& target, const std::string& link) {
  const std::string fresh = link + ".new";
  const Place place(*shared(), fresh);
  const auto make = [&] {
    return place.call([&](int at, const char* name) { return ::symlinkat(target.c_str(), at, name); });
  };
  if (make() != 0) {
    if (errno != EEXIST) return file_error(fresh, errno);
    // Left over by a crash between the two steps.
    PH_TRY(unlink(fresh));
    PH_TRY(outcome(make(), fresh));
  }
  auto renamed = rename(fresh, link);
  if (!renamed) (void)unlink(fresh);
  return renamed;
}

Result<std::string> PosixFiles::read_symlink(const std::string& path) {
  std::string target(4096, '\0');
  ssize_t size = 0;
  const Place place(*shared(), path);
  if (place.call([&](int at, const char* name) {
        size = ::readlinkat(at, name, target.data(), target.size());
        return size < 0 ? -1 : 0;
      }) != 0)
    return file_error(path, errno);
  if (static_cast<size_t>(size) == target.size()) return file_error(path, ENAMETOOLONG);
  target.resize(static_cast<size_t>(size));
  return target;
}

Result<> PosixFiles::sync_directory(const std::string& path) {
  const Place place(*shared(), path);
  const Descriptor directory = place.open(O_RDONLY | O_DIRECTORY);
  if (directory.get() < 0) return file_error(path, errno);
  return outcome(::fsync(directory.get()), path);
}

Result<> PosixFiles::sync_together(const std::vector<port::File*>& files, const std::vector<std::string>& directories) {
  constexpr size_t kThreadsMax = 16;
  std::vector<Result<>> outcomes(files.size() + directories.size());
  std::atomic<size_t> next = 0;
  const auto work = [&] {
    for (size_t i = next++; i < outcomes.size(); i = next++)
      outcomes[i] = i < files.size() ? files[i]->sync() : sync_directory(directories[i - files.size()]);
  };
  std::vector<std::jthread> threads;
  try {
    while (threads.size() + 1 < kThreadsMax && next + 1 < outcomes.size() && threads.size() + 1 < outcomes.size())
      threads.emplace_back(work);
  } catch (const std::system_error&) {  // at the limit of threads, the others do the work
  }
  work();
  threads.clear();
  for (Result<>& each : outcomes) PH_TRY(std::move(each));
  return {};
}

Result<std::unique_ptr<port::FileSystem>> PosixFiles::file_system(const std::string& path) {
  Descriptor directory(open_retrying(path, O_RDONLY | O_DIRECTORY));
  if (directory.get() < 0) return file_error(path, errno);
  return std::make_unique<PosixFileSystem>(path, std::move(directory));
}

Result<port::DiskSpace> PosixFiles::space(const std::string& path) {
  struct statvfs system{};
  if (::statvfs(path.c_str(), &system) != 0) return file_error(path, errno);
  return port::DiskSpace{system.f_blocks * system.f_frsize, system.f_bavail * system.f_frsize, system.f_files,
                         system.f_favail};
}

std::optional<uint32_t> PosixFiles::user_named(const std::string& name) const {
  constexpr size_t kEntryMax = 16'384;
  std::string texts(kEntryMax, '\0');
  passwd entry{};
  passwd* found = nullptr;
  ::getpwnam_r(name.c_str(), &entry, texts.data(), texts.size(), &found);
  return found ? std::optional(found->pw_uid) : std::nullopt;
}

}  // namespace ph::io

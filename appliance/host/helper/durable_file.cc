#include "host/helper/durable_file.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <memory>

#include "host/helper/descriptor.h"
#include "io/write_all.h"
#include "port/files.h"

namespace ph::host {
namespace {

std::unexpected<Error> file_failure(const std::string& path) {
  const int reason = errno;
  return fail_errno(reason == ENOENT ? port::file_errors::not_found : port::file_errors::failed, path, reason);
}

std::string directory_of(const std::string& path) {
  const std::string parent = std::filesystem::path(path).parent_path().string();
  return parent.empty() ? "." : parent;
}

/// Replaces a file at `path`, because another user may have it open.
Result<> write_new(const std::string& path, std::string_view bytes, const FileRights& rights) {
  ::unlink(path.c_str());
  const Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file.open()) return file_failure(path);
  if (!io::write_all(file.get(), bytes)) return file_failure(path);
  // Only root may give a file away; for other users it keeps their own ids.
  if (::fchown(file.get(), rights.user, rights.group) != 0 && ::geteuid() == 0) return file_failure(path);
  if (::fchmod(file.get(), rights.mode) != 0 || ::fsync(file.get()) != 0) return file_failure(path);
  return {};
}

}  // namespace

FileRights rights_of(const std::string& path) {
  struct stat found{};
  if (::stat(path.c_str(), &found) == 0) return {found.st_mode & 07777U, found.st_uid, found.st_gid};
  if (::stat(directory_of(path).c_str(), &found) == 0) return {0640, found.st_uid, found.st_gid};
  return {0640, ::geteuid(), ::getegid()};
}

Result<std::string> read_file(const std::string& path, size_t bytes_max) {
  const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.open()) return file_failure(path);
  std::string bytes;
  for (size_t size = 0;;) {
    if (size == bytes.size()) bytes.resize(std::min(bytes_max + 1, std::max<size_t>(2 * size, 4096)));
    const ssize_t n = ::read(file.get(), bytes.data() + size, bytes.size() - size);
    if (n < 0 && errno != EINTR) return file_failure(path);
    if (n > 0) size += static_cast<size_t>(n);
    if (size > bytes_max)
      return fail(port::file_errors::failed, path + ": more than " + std::to_string(bytes_max) + " bytes");
    if (n != 0) continue;
    bytes.resize(size);
    return bytes;
  }
}

Result<std::optional<std::string>> read_if_present(const std::string& path, size_t bytes_max) {
  auto bytes = read_file(path, bytes_max);
  if (bytes) return std::optional(std::move(*bytes));
  if (bytes.error().code == port::file_errors::not_found) return std::optional<std::string>();
  return std::unexpected(bytes.error());
}

Result<> make_directories(const std::string& path) {
  if (::access(path.c_str(), F_OK) == 0) return {};
  const std::string parent = directory_of(path);
  PH_TRY(make_directories(parent));
  const FileRights above = rights_of(parent);
  if (::mkdir(path.c_str(), 0700) != 0) return file_failure(path);
  if (::chown(path.c_str(), above.user, above.group) != 0 && ::geteuid() == 0) return file_failure(path);
  if (::chmod(path.c_str(), above.mode & 0777) != 0) return file_failure(path);
  return sync_directory(parent);
}

Result<> sync_directory(const std::string& path) {
  const Descriptor directory(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!directory.open() || ::fsync(directory.get()) != 0) return file_failure(path);
  return {};
}

Result<> replace_file(const std::string& path, std::string_view bytes, const FileRights& rights) {
  std::string real = path;
  if (const std::unique_ptr<char, decltype(&std::free)> found(::realpath(path.c_str(), nullptr), &std::free); found)
    real = found.get();
  const std::string fresh = real + ".new";
  if (auto written = write_new(fresh, bytes, rights); !written) {
    ::unlink(fresh.c_str());
    return written;
  }
  if (::rename(fresh.c_str(), real.c_str()) != 0) return file_failure(real);
  return sync_directory(directory_of(real));
}

Result<> remove_file(const std::string& path) {
  if (::unlink(path.c_str()) == 0) return sync_directory(directory_of(path));
  return errno == ENOENT ? Result<>() : file_failure(path);
}

}  // namespace ph::host

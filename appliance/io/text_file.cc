#include "io/text_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>

#include "base/saved_text.h"
#include "io/descriptor.h"
#include "io/upload_end.h"
#include "port/files.h"

namespace ph::io {
namespace {

constexpr size_t kSecretFileMax = 1UL << 20;

std::string shown_path(const std::string& path) {
  return path == "-" ? "standard input" : path;
}

std::unexpected<Error> over_limit(const std::string& path, size_t bytes_max) {
  const bool mebibytes = bytes_max % (1UL << 20) == 0;
  return fail(port::file_errors::failed, shown_path(path) + ": longer than the limit of " +
                                             std::to_string(mebibytes ? bytes_max >> 20 : bytes_max) +
                                             (mebibytes ? " MiB" : " bytes"));
}

Result<std::string> read_decoded(const std::string& path, size_t bytes_max, decltype(&decode_text) decode) {
  PH_ASSIGN(std::string bytes, read_bytes(path, bytes_max));
  auto text = decode(std::move(bytes));
  if (!text) text.error().detail.insert(0, shown_path(path) + ": ");
  return text;
}

}  // namespace

Result<std::string> read_bytes(const std::string& path, size_t bytes_max) {
  using port::file_errors::denied, port::file_errors::failed, port::file_errors::not_found;
  const Descriptor file(path == "-" ? ::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
                                    : ::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (file.get() < 0) return fail_errno(errno == ENOENT ? not_found : errno == EACCES ? denied : failed, path, errno);
  struct stat info{};
  const bool sized = ::fstat(file.get(), &info) == 0 && S_ISREG(info.st_mode);
  if (sized && static_cast<uint64_t>(info.st_size) > bytes_max) return over_limit(path, bytes_max);
  std::string out;
  if (sized) out.reserve(static_cast<size_t>(info.st_size));
  for (std::array<char, 64UL * 1024> part{};;) {
    const ssize_t got = ::read(file.get(), part.data(), part.size());
    if (got == 0) {
      PH_TRY(check_upload_end(file.get()));
      return out;
    }
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return fail_errno(failed, shown_path(path), errno);
    if (out.size() + static_cast<size_t>(got) > bytes_max) return over_limit(path, bytes_max);
    out.append(part.data(), static_cast<size_t>(got));
  }
}

Result<std::string> read_text(const std::string& path, size_t bytes_max) {
  return read_decoded(path, bytes_max, decode_text);
}

Result<std::string> read_installed_text(const std::string& path, size_t bytes_max) {
  return read_decoded(path, bytes_max, decode_installed_text);
}

Result<std::string> read_secret(const std::string& path) {
  PH_ASSIGN(std::string bytes, read_bytes(path, kSecretFileMax));
  return decode_secret(std::move(bytes));
}

}  // namespace ph::io

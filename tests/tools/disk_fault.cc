// Preloaded into a process: makes its disk calls fail according to the file $PH_DISK_FAULT. A test writes this file
// while the process runs. The file holds "<kind> <errno> <folder>"; its first byte is 0 while there is no fault. Only
// calls for files below the folder are concerned.
//
//   read   reads fail
//   write  calls that need space fail: writes, truncation, new files and folders
//   all    reads, writes, syncs and everything by name fail
//   gone   everything by name fails, open files still work: the file system was unmounted
//   hang   no call returns until the fault is over
//   slow   each sync takes as many milliseconds as the field of the errno says
#include <dirent.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdarg>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace {

template <class Function>
Function next(const char* name) {
  return reinterpret_cast<Function>(::dlsym(RTLD_NEXT, name));
}

constexpr size_t kSize = 4096;

const std::atomic<char>* control() {
  static const std::atomic<char>* const mapped = [] {
    const char* path = std::getenv("PH_DISK_FAULT");
    const int fd = path ? next<int (*)(const char*, int, ...)>("open")(path, O_RDONLY | O_CLOEXEC) : -1;
    void* at = fd < 0 ? MAP_FAILED : ::mmap(nullptr, kSize, PROT_READ, MAP_SHARED, fd, 0);
    if (fd >= 0) ::close(fd);
    return at == MAP_FAILED ? nullptr : static_cast<const std::atomic<char>*>(at);
  }();
  return mapped;
}

enum class Call { read, write, sync, truncate, name, new_name };

/// Returns the errno with which the call fails; 0: it works. Waits while the disk hangs.
int fault(Call call, const char* path) {
  const std::atomic<char>* at = control();
  while (at && at->load(std::memory_order_acquire) != 0) {
    char text[kSize], kind[16] = "", folder[1024] = "";
    int error = 0;
    std::memcpy(text, static_cast<const void*>(at), sizeof text);
    text[kSize - 1] = '\0';
    if (std::sscanf(text, "%15s %d %1023s", kind, &error, folder) != 3) return 0;
    if (std::strncmp(path, folder, std::strlen(folder)) != 0) return 0;
    const bool named = call == Call::name || call == Call::new_name;
    if (std::strcmp(kind, "read") == 0) return call == Call::read ? error : 0;
    if (std::strcmp(kind, "write") == 0) return call == Call::write || call == Call::new_name ? error : 0;
    if (std::strcmp(kind, "gone") == 0) return named ? error : 0;
    if (std::strcmp(kind, "slow") == 0) {
      if (call == Call::sync) ::usleep(1000 * error);
      return 0;
    }
    if (std::strcmp(kind, "hang") != 0) return error;
    ::usleep(1000);
  }
  return 0;
}

bool fails(Call call, const char* path) {
  const int saved = errno, error = fault(call, path);
  errno = error ? error : saved;
  return error != 0;
}

bool fails(Call call, int fd) {
  const std::atomic<char>* at = control();
  if (!at || at->load(std::memory_order_relaxed) == 0) return false;
  char link[40], path[1024];
  std::snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const ssize_t size = ::readlink(link, path, sizeof path - 1);
  path[size > 0 ? size : 0] = '\0';
  return fails(call, path);
}

}  // namespace

#define PH_NEXT(function) static auto* const real = next<decltype(&::function)>(#function)

extern "C" {

ssize_t read(int fd, void* into, size_t size) {
  PH_NEXT(read);
  return fails(Call::read, fd) ? -1 : real(fd, into, size);
}
ssize_t pread(int fd, void* into, size_t size, off_t at) {
  PH_NEXT(pread);
  return fails(Call::read, fd) ? -1 : real(fd, into, size, at);
}
ssize_t pread64(int fd, void* into, size_t size, off64_t at) {
  PH_NEXT(pread64);
  return fails(Call::read, fd) ? -1 : real(fd, into, size, at);
}
ssize_t write(int fd, const void* data, size_t size) {
  PH_NEXT(write);
  return fails(Call::write, fd) ? -1 : real(fd, data, size);
}
ssize_t pwrite(int fd, const void* data, size_t size, off_t at) {
  PH_NEXT(pwrite);
  return fails(Call::write, fd) ? -1 : real(fd, data, size, at);
}
ssize_t pwrite64(int fd, const void* data, size_t size, off64_t at) {
  PH_NEXT(pwrite64);
  return fails(Call::write, fd) ? -1 : real(fd, data, size, at);
}
int ftruncate(int fd, off_t size) noexcept {
  PH_NEXT(ftruncate);
  return fails(Call::truncate, fd) ? -1 : real(fd, size);
}
int ftruncate64(int fd, off64_t size) noexcept {
  PH_NEXT(ftruncate64);
  return fails(Call::truncate, fd) ? -1 : real(fd, size);
}
int fsync(int fd) {
  PH_NEXT(fsync);
  return fails(Call::sync, fd) ? -1 : real(fd);
}
int fdatasync(int fd) {
  PH_NEXT(fdatasync);
  return fails(Call::sync, fd) ? -1 : real(fd);
}
int syncfs(int fd) noexcept {
  PH_NEXT(syncfs);
  return fails(Call::sync, fd) ? -1 : real(fd);
}
int unlink(const char* path) noexcept {
  PH_NEXT(unlink);
  return fails(Call::name, path) ? -1 : real(path);
}
int rename(const char* from, const char* to) noexcept {
  PH_NEXT(rename);
  return fails(Call::name, from) ? -1 : real(from, to);
}
int renameat2(int from_dir, const char* from, int to_dir, const char* to, unsigned flags) noexcept {
  PH_NEXT(renameat2);
  return fails(Call::name, from) ? -1 : real(from_dir, from, to_dir, to, flags);
}
int mkdir(const char* path, mode_t mode) noexcept {
  PH_NEXT(mkdir);
  return fails(Call::new_name, path) ? -1 : real(path, mode);
}
int symlink(const char* target, const char* path) noexcept {
  PH_NEXT(symlink);
  return fails(Call::new_name, path) ? -1 : real(target, path);
}
int access(const char* path, int mode) noexcept {
  PH_NEXT(access);
  return fails(Call::name, path) ? -1 : real(path, mode);
}
int statx(int directory, const char* path, int flags, unsigned mask, struct statx* into) noexcept {
  PH_NEXT(statx);
  return *path && fails(Call::name, path) ? -1 : real(directory, path, flags, mask, into);
}
DIR* opendir(const char* path) {
  PH_NEXT(opendir);
  return fails(Call::name, path) ? nullptr : real(path);
}
int open(const char* path, int flags, ...) {
  PH_NEXT(open);
  va_list more;
  va_start(more, flags);
  const mode_t mode = flags & (O_CREAT | O_TMPFILE) ? va_arg(more, mode_t) : 0;
  va_end(more);
  return fails(flags & O_CREAT ? Call::new_name : Call::name, path) ? -1 : real(path, flags, mode);
}
int open64(const char* path, int flags, ...) {
  PH_NEXT(open64);
  va_list more;
  va_start(more, flags);
  const mode_t mode = flags & (O_CREAT | O_TMPFILE) ? va_arg(more, mode_t) : 0;
  va_end(more);
  return fails(flags & O_CREAT ? Call::new_name : Call::name, path) ? -1 : real(path, flags, mode);
}

}  // extern "C"

// A preloaded library that gives one file a fixed inode and time of birth. The agent identifies a source file by both,
// and no archive can restore them. PH_FIXED_FILE is "MAJOR:MINOR:INODE" of the file.
//
// It also hides the id of the boot. Otherwise a recording that ended with a kill would look like a power cut on each
// machine but the one that has made it.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <cstdarg>
#include <cstdlib>
#include <string>
#include <string_view>

extern "C" int statx(int directory, const char* path, int flags, unsigned mask, struct statx* into) noexcept {
  static auto* const next = reinterpret_cast<decltype(&statx)>(::dlsym(RTLD_NEXT, "statx"));
  static const char* const fixed = std::getenv("PH_FIXED_FILE");
  const int result = next(directory, path, flags, mask, into);
  if (result != 0 || !fixed) return result;
  if (fixed == std::to_string(into->stx_dev_major) + ":" + std::to_string(into->stx_dev_minor) + ":" +
                   std::to_string(into->stx_ino)) {
    into->stx_ino = 1;
    into->stx_btime = {.tv_sec = 1};
    into->stx_mask |= STATX_BTIME;
  }
  return 0;
}

// NOLINTNEXTLINE(cert-dcl50-cpp): the signature is that of the C library
extern "C" int openat(int directory, const char* path, int flags, ...) {
  static auto* const next = reinterpret_cast<decltype(&openat)>(::dlsym(RTLD_NEXT, "openat"));
  va_list rest;
  va_start(rest, flags);
  const mode_t mode = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0;
  va_end(rest);
  return next(directory, std::string_view(path).ends_with("/random/boot_id") ? "/dev/null" : path, flags, mode);
}

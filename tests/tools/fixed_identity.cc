// A preloaded library that gives one file a fixed inode and time of birth. The agent identifies a source file by both,
// and no archive can restore them. PH_FIXED_FILE is "MAJOR:MINOR:INODE" of the file.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <cstdlib>
#include <string>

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

#include "daemon/finalize_notices.h"

#include <sys/stat.h>
#include <unistd.h>

#include "base/counted.h"
#include "host/helper/durable_file.h"

namespace ph {

void FinalizeNotices::start(const std::string& data_dir, DataLevel level, WallTime now) {
  const std::string path = data_dir + "/upgraded-to-" + std::string(level_name(kCurrentLevel));
  struct stat found{};
  const bool marked = ::stat(path.c_str(), &found) == 0;
  if (level == kCurrentLevel) {
    if (marked) (void)host::remove_file(path);  // it has no effect at this level
    return;
  }
  upgraded_at_ = marked ? std::min(now, from_unix_ms(int64_t{found.st_mtime} * 1000)) : now;
  // On a full disk, the days count from a later start.
  if (!marked) (void)host::replace_file(path, "", {0600, ::geteuid(), ::getegid()});
}

std::vector<std::string> FinalizeNotices::list(DataLevel level, WallTime now) const {
  if (level == kCurrentLevel || !upgraded_at_ || now - *upgraded_at_ < kAfter) return {};
  return {"this node was upgraded " + counted(static_cast<uint64_t>((now - *upgraded_at_) / 24h), "day") +
          " ago; run `posthouse upgrade finalize` unless you need a rollback"};
}

}  // namespace ph

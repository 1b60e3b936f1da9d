#include "io/deleted_files.h"

#include <sys/stat.h>

#include "io/job_pool.h"

namespace ph::io {

void close_reader(Descriptor file) {
  constexpr blkcnt_t kBlocksMin = 2048;  // 1 MiB
  constexpr size_t kFilesMax = 64;
  struct stat found{};
  if (::fstat(file.get(), &found) != 0 || found.st_nlink > 0 || found.st_blocks < kBlocksMin) return;
  static IoJobPool closer(1, 2 * kFilesMax, "posthouse-close");  // one source fills half of the queue
  closer.run({}, [file = std::move(file)]() mutable { file.close(); });
}

}  // namespace ph::io

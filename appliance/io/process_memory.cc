#include "io/process_memory.h"

#include <fcntl.h>
#include <malloc.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>

#include "io/control_group.h"

namespace ph::io {

uint64_t memory_size() {
  const uint64_t size =
      static_cast<uint64_t>(std::max(::sysconf(_SC_PHYS_PAGES), 0L)) * static_cast<uint64_t>(::sysconf(_SC_PAGESIZE));
  return std::min(size, group_limits().memory_bytes.value_or(size));
}

uint64_t resident_bytes() {
  static const int kFile = ::open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
  char text[64];  // pages in all, resident pages, ...
  char* const end = text + std::max<ssize_t>(::pread(kFile, text, sizeof text, 0), 0);
  const char* const space = std::find(text, end, ' ');
  uint64_t pages = 0;
  if (space != end) std::from_chars(space + 1, end, pages);
  return pages * static_cast<uint64_t>(::sysconf(_SC_PAGESIZE));
}

void prepare_heap() {
  constexpr size_t kBlockBytes = 120UL * 1024;  // larger blocks get a mapping of their own
  void* volatile blocks[(32 << 20) / kBlockBytes];
  for (auto& block : blocks) block = std::malloc(kBlockBytes);
  for (auto& block : blocks) std::free(block);
}

void release_memory() {
  ::malloc_trim(0);
}

}  // namespace ph::io

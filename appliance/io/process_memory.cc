#include "io/process_memory.h"

#include <fcntl.h>
#include <link.h>
#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <span>

#include "io/control_group.h"

namespace ph::io {
namespace {

/// The first segment of the program and of each library has the symbols and relocations, which only the start reads.
/// They would count against the broker's limit for ever. The pages are clean, so a later access maps them again.
int release_loader_tables(dl_phdr_info* object, size_t, void*) {
  const auto page = static_cast<size_t>(::sysconf(_SC_PAGESIZE));
  for (const auto& segment : std::span(object->dlpi_phdr, object->dlpi_phnum)) {
    if (segment.p_type != PT_LOAD || segment.p_offset != 0 || segment.p_flags != PF_R) continue;
    // NOLINTNEXTLINE(performance-no-int-to-ptr): the loader gives addresses as numbers
    ::madvise(reinterpret_cast<void*>(object->dlpi_addr + segment.p_vaddr), segment.p_filesz / page * page,
              MADV_DONTNEED);
  }
  return 0;
}

}  // namespace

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
  ::dl_iterate_phdr(release_loader_tables, nullptr);
}

}  // namespace ph::io

#include "io/process_memory.h"

#include <fcntl.h>
#include <link.h>
#include <malloc.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <charconv>
#include <cstdlib>
#include <memory>
#include <span>
#include <string_view>

#include "io/control_group.h"
#include "io/text_file.h"

namespace ph::io {
namespace {

using Segment = ElfW(Phdr);

void* address_of(const dl_phdr_info& object, const Segment& segment) {
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the loader gives addresses as numbers
  return reinterpret_cast<void*>(object.dlpi_addr + segment.p_vaddr);
}

/// Unmaps the whole pages of a segment that nobody has written. A later access maps them again.
void release_pages(const dl_phdr_info& object, const Segment& segment) {
  const auto page = static_cast<size_t>(::sysconf(_SC_PAGESIZE));
  void* begin = address_of(object, segment);
  size_t bytes = segment.p_filesz;
  if (std::align(page, page, begin, bytes)) ::madvise(begin, bytes / page * page, MADV_DONTNEED);
}

/// Returns true if the loader has written to the read-only segments.
bool has_text_relocations(const dl_phdr_info& object) {
  for (const Segment& segment : std::span(object.dlpi_phdr, object.dlpi_phnum)) {
    if (segment.p_type != PT_DYNAMIC) continue;
    for (const auto* entry = static_cast<ElfW(Dyn)*>(address_of(object, segment)); entry->d_tag != DT_NULL; ++entry)
      if (entry->d_tag == DT_TEXTREL || (entry->d_tag == DT_FLAGS && (entry->d_un.d_val & DF_TEXTREL) != 0))
        return true;
  }
  return false;
}

/// The first segment of the program and of each library has the symbols and relocations, which only the start reads.
/// They would count against the broker's limit for ever.
int release_loader_tables(dl_phdr_info* object, size_t, void*) {
  for (const Segment& segment : std::span(object->dlpi_phdr, object->dlpi_phnum))
    if (segment.p_type == PT_LOAD && segment.p_offset == 0 && segment.p_flags == PF_R) release_pages(*object, segment);
  return 0;
}

/// Returns true unless the kernel says that no debugger is attached.
bool may_have_breakpoints() {
  return !read_bytes("/proc/self/status").value_or("").contains("\nTracerPid:\t0\n");
}

/// Much code runs only at the start, such as the reader of the configuration and the constructors of libraries. Two
/// objects have no path here. The program stays under a debugger, whose breakpoints would be lost. The vDSO always
/// stays, because an emulator may keep it in anonymous memory.
int release_code(dl_phdr_info* object, size_t, void*) {
  const bool is_program = reinterpret_cast<uintptr_t>(object->dlpi_phdr) == ::getauxval(AT_PHDR);
  if (is_program ? may_have_breakpoints() : !std::string_view(object->dlpi_name).contains('/')) return 0;
  if (has_text_relocations(*object)) return 0;
  for (const Segment& segment : std::span(object->dlpi_phdr, object->dlpi_phnum))
    if (segment.p_type == PT_LOAD && (segment.p_flags & PF_W) == 0) release_pages(*object, segment);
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
  // The code that is in use returns at once, so a repeat would only cost page faults.
  static std::atomic_flag code_released;
  if (!code_released.test_and_set()) ::dl_iterate_phdr(release_code, nullptr);
}

}  // namespace ph::io

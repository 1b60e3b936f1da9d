// A preloaded library that counts the allocations of a process, for process_counts.py. The count is a 64-bit integer in
// the file $PH_ALLOCATIONS/PID. That file is mapped, so counting makes no system call. `new` calls malloc(), and counts
// once.
#include <fcntl.h>
#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <climits>
#include <cstdint>
#include <cstdio>
#include <cstdlib>

// dlsym() would allocate, so these are called by their second names.
extern "C" {
void* real_malloc(size_t size) noexcept __asm__("__libc_malloc");
void* real_calloc(size_t count, size_t size) noexcept __asm__("__libc_calloc");
void* real_realloc(void* block, size_t size) noexcept __asm__("__libc_realloc");
void* real_memalign(size_t alignment, size_t size) noexcept __asm__("__libc_memalign");
}

namespace {

uint64_t* allocations = nullptr;

[[gnu::constructor]] void map_file() {
  const char* const folder = std::getenv("PH_ALLOCATIONS");
  if (!folder) return;
  char path[PATH_MAX];
  std::snprintf(path, sizeof path, "%s/%d", folder, ::getpid());
  const int file = ::open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  void* const mapped = file >= 0 && ::ftruncate(file, sizeof(uint64_t)) == 0
                           ? ::mmap(nullptr, sizeof(uint64_t), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
                           : MAP_FAILED;
  if (mapped == MAP_FAILED) {
    std::perror(path);
    std::_Exit(1);
  }
  ::close(file);
  allocations = static_cast<uint64_t*>(mapped);
}

void* counted(void* block) {
  if (allocations) std::atomic_ref(*allocations).fetch_add(1, std::memory_order_relaxed);
  return block;
}

}  // namespace

extern "C" {

void* malloc(size_t size) noexcept {
  return counted(real_malloc(size));
}
void* calloc(size_t count, size_t size) noexcept {
  return counted(real_calloc(count, size));
}
void* realloc(void* block, size_t size) noexcept {
  return counted(real_realloc(block, size));
}
void* memalign(size_t alignment, size_t size) noexcept {
  return counted(real_memalign(alignment, size));
}
void* aligned_alloc(size_t alignment, size_t size) noexcept {
  return counted(real_memalign(alignment, size));
}
int posix_memalign(void** into, size_t alignment, size_t size) noexcept {
  void* const block = counted(real_memalign(alignment, size));
  if (!block) return ENOMEM;
  *into = block;
  return 0;
}

}  // extern "C"

// The memory of this process as the kernel counts it, for the limit of the broker (docs/sizing.md) and
// for the API.
// Threads: any.
#pragma once

#include <cstdint>

namespace ph::io {

/// Returns the physical memory of the machine, or the limit of the process's control group if that is
/// lower, as in a container or with MemoryMax= of systemd. 0: unknown.
uint64_t memory_size();
/// Returns the resident memory of this process; 0: unknown. Only the first call needs a free descriptor.
uint64_t resident_bytes();
/// Returns free pages of the heap, and those that only the start has used, to the system.
void release_memory();
/// Makes 32 MiB of the calling thread's heap writable, without making them resident. Otherwise glibc calls mprotect()
/// for each further page, which is 7 % of the time of a new connection.
void prepare_heap();

}  // namespace ph::io

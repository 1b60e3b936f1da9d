// The limits of this process's control groups, of versions 1 and 2, as a container engine or systemd sets them.
//
// The limit of each ancestor applies as well. In a container, the top of a hierarchy is often the container's own
// group, although /proc/self/cgroup has its path on the host; directories that do not exist are skipped for this
// reason. Threads: any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace ph::io {

struct GroupLimits {
  std::optional<uint64_t> memory_bytes;
  std::optional<uint64_t> processors;  // the quota of CPU time, rounded up
};

/// Returns the lowest limits. `groups` lists the groups of the process, and `top` has the mounted hierarchies.
GroupLimits group_limits(const std::string& groups = "/proc/self/cgroup", const std::string& top = "/sys/fs/cgroup");

/// Returns the number of processors that this process may use, or its quota if that is lower. At least 1.
unsigned processor_count();

}  // namespace ph::io

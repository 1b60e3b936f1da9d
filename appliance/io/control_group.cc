#include "io/control_group.h"

#include <sched.h>

#include <algorithm>
#include <fstream>
#include <thread>
#include <vector>

namespace ph::io {
namespace {

/// Returns the number at this index of the file; nullopt for "max" and -1, which mean that there is no limit.
std::optional<uint64_t> group_number(const std::string& path, int index = 0) {
  std::ifstream file(path);
  int64_t number = 0;
  for (int i = 0; i <= index; ++i)
    if (!(file >> number)) return std::nullopt;
  return number > 0 ? std::optional(static_cast<uint64_t>(number)) : std::nullopt;
}

std::optional<uint64_t> processors_of_quota(std::optional<uint64_t> quota, std::optional<uint64_t> period) {
  return quota && period ? std::optional((*quota + *period - 1) / *period) : std::nullopt;
}

void keep_lower(std::optional<uint64_t>& kept, std::optional<uint64_t> found) {
  if (found && (!kept || *found < *kept)) kept = found;
}

/// Returns the directories of the group and of its ancestors, each with a final slash.
std::vector<std::string> group_directories(const std::string& hierarchy, std::string group) {
  std::vector<std::string> out{hierarchy + "/"};
  for (; group.size() > 1 && group.starts_with('/'); group.resize(group.rfind('/')))
    out.push_back(hierarchy + group + "/");
  return out;
}

}  // namespace

GroupLimits group_limits(const std::string& groups, const std::string& top) {
  GroupLimits out;
  std::ifstream list(groups);
  for (std::string id, names, group;
       std::getline(list, id, ':') && std::getline(list, names, ':') && std::getline(list, group);) {
    const std::string controllers = "," + names + ",";
    if (names.empty())  // version 2
      for (const std::string& at : group_directories(top, group)) {
        keep_lower(out.memory_bytes, group_number(at + "memory.max"));
        keep_lower(out.processors, processors_of_quota(group_number(at + "cpu.max"), group_number(at + "cpu.max", 1)));
      }
    if (controllers.contains(",memory,"))
      for (const std::string& at : group_directories(top + "/memory", group))
        keep_lower(out.memory_bytes, group_number(at + "memory.limit_in_bytes"));
    if (controllers.contains(",cpu,"))
      for (const std::string& at : group_directories(top + "/cpu", group))
        keep_lower(out.processors,
                   processors_of_quota(group_number(at + "cpu.cfs_quota_us"), group_number(at + "cpu.cfs_period_us")));
  }
  return out;
}

unsigned processor_count() {
  uint64_t count = std::max(1U, std::thread::hardware_concurrency());
  if (cpu_set_t allowed{}; ::sched_getaffinity(0, sizeof allowed, &allowed) == 0)
    count = static_cast<uint64_t>(CPU_COUNT(&allowed));
  return static_cast<unsigned>(std::min(count, group_limits().processors.value_or(count)));
}

}  // namespace ph::io

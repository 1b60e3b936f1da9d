#include "store/commit/copy_barrier.h"

#include <algorithm>
#include <utility>

namespace ph::commit {

bool CopyBarrier::open() const {
  return groups_.empty() && !detached_ &&
         std::ranges::all_of(logs_, [](const Log* log) { return log->covers(log->durable_end()); });
}

void CopyBarrier::wait(port::Task task) {
  if (open()) return task();
  const auto same_end = [](const Log* log, uint64_t end) { return log->durable_end() == end; };
  if (groups_.empty() || !std::ranges::equal(logs_, groups_.back().ends, same_end)) groups_.push_back({ends(), {}});
  groups_.back().tasks.push_back(std::move(task));
}

void CopyBarrier::release() {
  while (!groups_.empty() && !detached_ && covered(groups_.front())) {
    // The group stays in the queue meanwhile, so a task that one of these adds does not pass the others.
    for (port::Task& task : std::exchange(groups_.front().tasks, {})) task();
    if (groups_.front().tasks.empty()) groups_.pop_front();
  }
}

void CopyBarrier::attach(std::vector<const Log*> logs) {
  logs_ = std::move(logs);
  detached_ = false;
  for (Group& group : groups_) group.ends = ends();
  release();
}

void CopyBarrier::detach() {
  detached_ = detached_ || !logs_.empty();
  logs_.clear();
}

std::vector<uint64_t> CopyBarrier::ends() const {
  std::vector<uint64_t> out;
  for (const Log* log : logs_) out.push_back(log->durable_end());
  return out;
}

bool CopyBarrier::covered(const Group& group) const {
  return std::ranges::equal(logs_, group.ends, [](const Log* log, uint64_t end) { return log->covers(end); });
}

}  // namespace ph::commit

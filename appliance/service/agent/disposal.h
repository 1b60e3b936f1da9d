// Disposal: frees disk blocks beside the loop, by the last close of a deleted file or by an unlink. With the mount
// option `discard` each takes milliseconds, and an outage leaves thousands. Small batches let syncs run in between.
#pragma once

#include <deque>
#include <memory>
#include <utility>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Disposal {
 public:
  Disposal(const AgentRun& run, port::DiskQueue& disk) : run_(run), disk_(disk) {}

  /// Runs `job` aside, and then `done` on the loop. The caller limits the number of its jobs.
  void add(port::Task job, port::Task done) {
    waiting_.emplace_back(std::move(job), std::move(done));
    run_batch();
  }
  /// Begins no further job. `done` runs when none is running.
  void stop(port::Task done) {
    stopped_ = true;
    busy_ ? disk_.run_aside([] {}, std::move(done)) : done();
  }

 private:
  using Job = std::pair<port::Task, port::Task>;
  static constexpr size_t kBatchJobs = 32;

  void run_batch() {
    if (stopped_ || waiting_.empty() || std::exchange(busy_, true)) return;
    auto batch = std::make_shared<std::vector<Job>>();
    for (; !waiting_.empty() && batch->size() < kBatchJobs; waiting_.pop_front())
      batch->push_back(std::move(waiting_.front()));
    disk_.run_aside(
        [batch] {
          for (Job& job : *batch) job.first();
        },
        [this, alive = run_.alive, batch] {
          if (!*alive) return;
          for (Job& job : *batch) job.second();
          busy_ = false;
          run_batch();
        });
  }

  const AgentRun& run_;
  port::DiskQueue& disk_;
  std::deque<Job> waiting_;
  bool busy_ = false;
  bool stopped_ = false;
};

}  // namespace ph::agent

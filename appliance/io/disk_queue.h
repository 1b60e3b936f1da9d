// IoDiskQueue: the disk thread. Jobs run one at a time in their order; `done` is posted to the loop after its job. All
// fsyncs and synced store writes run here, so that no loop waits for a disk.
//
// Shutdown: the destructor runs all queued jobs, then joins the thread. `done` callbacks run only while the loop runs.
// No job is refused, because each is needed for an acknowledgement; users keep one group in flight. More than
// kDiskBacklogTold waiting jobs mean that the disk is too slow, which is counted and logged.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>

#include "port/loop.h"

namespace ph::io {

inline constexpr size_t kDiskBacklogTold = 1024;

class IoDiskQueue final : public port::DiskQueue {
 public:
  /// `loop` must outlive the queue.
  explicit IoDiskQueue(port::Loop& loop);
  ~IoDiskQueue() override;
  IoDiskQueue(const IoDiskQueue&) = delete;
  IoDiskQueue& operator=(const IoDiskQueue&) = delete;

  /// From any thread.
  void run(port::Task job, port::Task done) override;
  /// Uses a second thread.
  void run_aside(port::Task job, port::Task done) override;

  /// Runs all queued jobs, then ends the thread; do not queue jobs after it. For owners whose jobs use objects that are
  /// destroyed before the queue. Idempotent.
  void finish();

  /// Jobs given and not yet finished; from any thread.
  size_t waiting() const { return waiting_.load(std::memory_order_relaxed); }
  uint64_t backlogs() const { return backlogs_.load(std::memory_order_relaxed); }

 private:
  struct Job {
    port::Task work;
    port::Task done;
  };
  void serve();

  port::Loop& loop_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<Job> jobs_;
  bool ended_ = false;
  std::atomic<size_t> waiting_{0};
  std::atomic<uint64_t> backlogs_{0};
  std::unique_ptr<IoDiskQueue> aside_;  // null before its first job
  std::thread thread_;
};

}  // namespace ph::io

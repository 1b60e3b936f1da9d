#include "io/disk_queue.h"

#include <pthread.h>

#include "base/log.h"
#include "base/result.h"

namespace ph::io {

IoDiskQueue::IoDiskQueue(port::Loop& loop) : loop_(loop), thread_([this] { serve(); }) {}

IoDiskQueue::~IoDiskQueue() {
  finish();
}

void IoDiskQueue::finish() {
  {
    const std::lock_guard lock(mutex_);
    ended_ = true;
  }
  changed_.notify_one();
  if (thread_.joinable()) thread_.join();
  if (aside_) aside_->finish();
}

void IoDiskQueue::run_aside(port::Task job, port::Task done) {
  if (!aside_) aside_ = std::make_unique<IoDiskQueue>(loop_);
  aside_->run(std::move(job), std::move(done));
}

void IoDiskQueue::run(port::Task job, port::Task done) {
  size_t now_waiting = waiting_.fetch_add(1, std::memory_order_relaxed) + 1;
  {
    const std::lock_guard lock(mutex_);
    PH_ASSERT(!ended_, "a disk job was given while the disk queue ends");
    jobs_.push_back({std::move(job), std::move(done)});
  }
  // Outside of the lock. Otherwise the thread would wake, find the mutex taken, and need a second wake-up.
  changed_.notify_one();
  if (now_waiting > kDiskBacklogTold && now_waiting % kDiskBacklogTold == 1) {
    backlogs_.fetch_add(1, std::memory_order_relaxed);
    log_warn("disk_fell_behind", {{"jobs", now_waiting}});
  }
}

void IoDiskQueue::serve() {
  pthread_setname_np(pthread_self(), "posthouse-disk");
  for (;;) {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [this] { return ended_ || !jobs_.empty(); });
    if (jobs_.empty()) return;
    Job job = std::move(jobs_.front());
    jobs_.pop_front();
    lock.unlock();
    job.work();
    job.work = nullptr;
    waiting_.fetch_sub(1, std::memory_order_relaxed);
    if (job.done) loop_.post(std::move(job.done));
  }
}

}  // namespace ph::io

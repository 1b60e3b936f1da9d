#include "io/job_pool.h"

#include <pthread.h>
#include <sys/resource.h>
#include <unistd.h>

#include <boost/asio/post.hpp>
#include <boost/asio/thread_pool.hpp>
#include <utility>
#include <vector>

namespace ph::io {
namespace {

constexpr int kNice = 5;

/// Names the calling thread and lowers its priority, once. On Linux a priority belongs to one thread.
void prepare_job_thread() {
  thread_local bool prepared = false;
  if (std::exchange(prepared, true)) return;
  pthread_setname_np(pthread_self(), "posthouse-jobs");
  (void)::setpriority(PRIO_PROCESS, static_cast<id_t>(::gettid()), kNice);
}

}  // namespace

IoJobPool::IoJobPool(size_t threads, size_t waiting_max)
    : entries_(waiting_max), threads_(std::make_unique<boost::asio::thread_pool>(threads)) {}

IoJobPool::~IoJobPool() {
  finish();
}

void IoJobPool::finish() {
  std::vector<Entry> dropped;  // destroyed without the lock
  {
    std::lock_guard lock(mutex_);
    ending_ = true;
    while (!entries_.empty()) dropped.push_back(entries_.pop());
  }
  threads_->join();
}

bool IoJobPool::run(const std::string& source, port::Task job, port::Loop& loop, port::Task done) {
  {
    std::lock_guard lock(mutex_);
    if (ending_ || !entries_.push(source, {std::move(job), &loop, std::move(done)})) {
      refused_.fetch_add(1, std::memory_order_relaxed);
      return false;
    }
    waiting_.store(entries_.size(), std::memory_order_relaxed);
  }
  boost::asio::post(*threads_, [this] { run_next(); });
  return true;
}

/// Runs the job whose turn it is, which need not be the one that posted this call.
void IoJobPool::run_next() {
  prepare_job_thread();
  std::unique_lock lock(mutex_);
  if (ending_) return;
  Entry entry = entries_.pop();
  waiting_.store(entries_.size(), std::memory_order_relaxed);
  lock.unlock();
  entry.job();
  entry.job = nullptr;
  entry.loop->post(std::move(entry.done));
}

}  // namespace ph::io

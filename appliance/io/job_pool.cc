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
void prepare_job_thread(const char* name) {
  thread_local bool prepared = false;
  if (std::exchange(prepared, true)) return;
  pthread_setname_np(pthread_self(), name);
  (void)::setpriority(PRIO_PROCESS, static_cast<id_t>(::gettid()), kNice);
}

}  // namespace

IoJobPool::IoJobPool(size_t threads, size_t waiting_max, const char* name)
    : name_(name), entries_(waiting_max), threads_(std::make_unique<boost::asio::thread_pool>(threads)) {}

IoJobPool::~IoJobPool() {
  finish();
}

void IoJobPool::finish() {
  std::vector<port::Task> dropped;  // destroyed without the lock
  {
    std::lock_guard lock(mutex_);
    ending_ = true;
    while (!entries_.empty()) dropped.push_back(entries_.pop());
  }
  threads_->join();
}

bool IoJobPool::run(const std::string& source, port::Task job, port::Loop& loop, port::Task done) {
  return run(source, [job = std::move(job), &loop, done = std::move(done)]() mutable {
    std::exchange(job, nullptr)();
    loop.post(std::move(done));
  });
}

bool IoJobPool::run(const std::string& source, port::Task job) {
  {
    std::lock_guard lock(mutex_);
    if (ending_ || !entries_.push(source, std::move(job))) {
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
  prepare_job_thread(name_);
  std::unique_lock lock(mutex_);
  if (ending_) return;
  port::Task job = entries_.pop();
  waiting_.store(entries_.size(), std::memory_order_relaxed);
  lock.unlock();
  job();
}

}  // namespace ph::io

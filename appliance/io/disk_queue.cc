#include "io/disk_queue.h"

#include <pthread.h>

#include <boost/asio/post.hpp>
#include <boost/asio/thread_pool.hpp>

#include "base/log.h"
#include "base/result.h"

namespace ph::io {

IoDiskQueue::IoDiskQueue(port::Loop& loop) : loop_(loop), thread_(std::make_unique<boost::asio::thread_pool>(1)) {
  boost::asio::post(*thread_, [] { pthread_setname_np(pthread_self(), "posthouse-disk"); });
}

IoDiskQueue::~IoDiskQueue() {
  finish();
}

void IoDiskQueue::finish() {
  ended_ = true;
  thread_->join();
  if (aside_) aside_->finish();
}

void IoDiskQueue::run_aside(port::Task job, port::Task done) {
  if (!aside_) aside_ = std::make_unique<IoDiskQueue>(loop_);
  aside_->run(std::move(job), std::move(done));
}

void IoDiskQueue::run(port::Task job, port::Task done) {
  size_t now_waiting = waiting_.fetch_add(1, std::memory_order_relaxed) + 1;
  PH_ASSERT(!ended_, "a disk job was given while the disk queue ends");
  boost::asio::post(*thread_, [this, job = std::move(job), done = std::move(done)]() mutable {
    job();
    job = nullptr;
    waiting_.fetch_sub(1, std::memory_order_relaxed);
    if (done) loop_.post(std::move(done));
  });
  if (now_waiting > kDiskBacklogTold && now_waiting % kDiskBacklogTold == 1) {
    backlogs_.fetch_add(1, std::memory_order_relaxed);
    log_warn("disk_fell_behind", {{"jobs", now_waiting}});
  }
}

}  // namespace ph::io

#include "io/handshake_queue.h"

#include "io/control_group.h"
#include "io/job_pool.h"
#include "io/loop_state.h"

namespace ph::io {
namespace {

constexpr unsigned kFreshEvery = 4;  // of so many steps, one is kept for a handshake that begins

/// Returns the pool of the process. It ends with the last loop that has used it.
std::shared_ptr<IoJobPool> handshake_pool(size_t threads) {
  static std::mutex mutex;
  static std::weak_ptr<IoJobPool> shared;
  const std::lock_guard lock(mutex);
  std::shared_ptr<IoJobPool> pool = shared.lock();
  if (!pool) shared = pool = std::make_shared<IoJobPool>(threads, SIZE_MAX, "posthouse-tls");
  return pool;
}

}  // namespace

std::shared_ptr<Socket> HandshakeQueue::pop() {
  const bool fresh = ++steps_ % kFreshEvery == 0 ? !fresh_.empty() : begun_.empty();
  return (fresh ? fresh_ : begun_).pop();
}

void HandshakeQueue::compute(port::Task job, port::Task done) {
  if (!pool_) {
    const size_t threads = processor_count();
    pool_ = handshake_pool(threads);
    running_max_ = 2 * threads;  // so a thread need not wait for the loop between two jobs
  }
  ++running_;
  {
    const std::lock_guard lock(mutex_);
    ++unposted_;
  }
  pool_->run({}, [this, job = std::move(job), done = std::move(done)]() mutable {
    std::exchange(job, nullptr)();
    loop_.post([this, then = std::move(done)]() mutable {
      --running_;
      then();
    });
    const std::lock_guard lock(mutex_);
    --unposted_;
    posted_.notify_one();
  });
}

void HandshakeQueue::finish() {
  begun_.clear();
  fresh_.clear();
  std::unique_lock lock(mutex_);
  posted_.wait(lock, [this] { return unposted_ == 0; });
}

}  // namespace ph::io

// IoJobPool: port::JobPool on a few threads of lower priority, so that hashing passwords does not slow down the loops.
//
// Bound: at most `waiting_max` jobs wait, and of one source half of them (fair_queue.h); further ones are refused and
// counted. The destructor ends the jobs at work, drops those that wait (their `done` with them) and joins; every loop
// that was named must still be there.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>

#include "io/fair_queue.h"
#include "port/crypto.h"

namespace boost::asio {
class thread_pool;
}

namespace ph::io {

class IoJobPool final : public port::JobPool {
 public:
  /// `name`: of the threads.
  IoJobPool(size_t threads, size_t waiting_max, const char* name = "posthouse-jobs");
  ~IoJobPool() override;
  IoJobPool(const IoJobPool&) = delete;
  IoJobPool& operator=(const IoJobPool&) = delete;

  /// From any thread.
  bool run(const std::string& source, port::Task job, port::Loop& loop, port::Task done) override;
  /// The same for a job that no loop waits for.
  bool run(const std::string& source, port::Task job);
  /// Ends as the destructor does; jobs given later are refused.
  void finish();

  uint64_t refused() const { return refused_.load(std::memory_order_relaxed); }
  size_t waiting() const { return waiting_.load(std::memory_order_relaxed); }

 private:
  void run_next();

  const char* const name_;
  std::mutex mutex_;
  FairQueue<std::string, port::Task> entries_;
  bool ending_ = false;
  std::atomic<size_t> waiting_{0};
  std::atomic<uint64_t> refused_{0};
  std::unique_ptr<boost::asio::thread_pool> threads_;
};

}  // namespace ph::io

// Fiber: runs tasks in order on a stack of their own, on the thread of a loop. A task can sleep in the middle of its
// work, and the loop then goes on (docs/file_shares.md). All members but Bell::ring() are for the loop's thread.
#pragma once

#include <chrono>
#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>

#include "port/loop.h"

namespace ph::io {

class Fiber {
 public:
  /// Ends a sleep from another thread, which may outlive the fiber and its loop.
  class Bell : public std::enable_shared_from_this<Bell> {
   public:
    void ring();

   private:
    friend class Fiber;
    std::mutex mutex_;
    std::condition_variable changed_;
    Fiber* fiber_ = nullptr;
    bool rung_ = false;
    bool asleep_ = false;
  };

  explicit Fiber(port::Loop& loop);
  /// A task that sleeps is never continued, and the objects on its stack are not destroyed.
  ~Fiber();
  Fiber(const Fiber&) = delete;
  Fiber& operator=(const Fiber&) = delete;

  /// Returns the fiber whose task calls this; null outside of fibers.
  static Fiber* current();
  /// Begins the task at once, unless earlier ones have not ended. Returns when all have ended, or one sleeps.
  void run(port::Task task);
  bool busy() const { return busy_; }
  /// In a task: returns when the bell rings, and at the latest after `most`.
  void sleep(Duration most);
  const std::shared_ptr<Bell>& bell() const { return bell_; }
  /// Outside of its tasks: continues them without the loop, until none is left or `deadline` has passed.
  void finish_by(std::chrono::steady_clock::time_point deadline);

 private:
  class Stack;
  static void serve();
  void enter();

  port::Loop& loop_;
  const std::unique_ptr<Stack> stack_;
  const std::unique_ptr<port::Timer> timer_;
  const std::shared_ptr<Bell> bell_ = std::make_shared<Bell>();
  std::deque<port::Task> tasks_;  // limited by their sources, each of which waits for its earlier ones
  std::chrono::steady_clock::time_point entered_at_;
  bool busy_ = false;
  bool sleeping_ = false;
};

}  // namespace ph::io

// Loop: the event loop of the thread that owns a service. io/ implements it with one epoll per thread, the simulator
// with simulated time. Services get time, timers and tasks only from here.
#pragma once

#include <functional>
#include <memory>

#include "base/random.h"
#include "base/time.h"

namespace ph::port {

using Task = std::move_only_function<void()>;

/// One-shot timer. Destroying or restarting it cancels the pending task.
class Timer {
 public:
  virtual ~Timer() = default;
  virtual void start(Duration delay, Task task) = 0;
  virtual void cancel() = 0;
  virtual bool pending() const = 0;
};

class Loop {
 public:
  virtual ~Loop() = default;
  virtual Instant now() const = 0;
  /// now() may be the time at which the running handler began; exact_now() reads the clock.
  virtual Instant exact_now() const { return now(); }
  virtual WallTime wall_now() const = 0;
  virtual std::unique_ptr<Timer> make_timer() = 0;
  /// Runs `task` later on the thread of this loop. The only member that other threads may call.
  virtual void post(Task task) = 0;
  virtual Random& random() = 0;
};

/// The disk thread. Runs jobs one at a time and in order, then runs `done` on the loop that queued the job. All fsyncs
/// and synced store writes of services run here, so that an event loop never waits for a disk.
class DiskQueue {
 public:
  virtual ~DiskQueue() = default;
  virtual void run(Task job, Task done) = 0;
  /// The same for a long job on which no other one depends, so jobs of run() may overtake it. Call it on the loop.
  virtual void run_aside(Task job, Task done) { run(std::move(job), std::move(done)); }
};

}  // namespace ph::port

// OverloadMonitor: sets WorkerContext::overloaded while the worker's loop is late or memory is short, and keeps the
// process below its memory limit (docs/sizing.md). Each worker measures for itself, because it can allocate memory
// while other threads do not run.
#pragma once

#include <memory>

#include "service/broker/connections.h"
#include "service/broker/throttle.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

class OverloadMonitor {
 public:
  OverloadMonitor(WorkerContext& context, Connections& connections)
      : context_(context), connections_(connections), timer_(context.loop.make_timer()) {}

  void start();
  void stop() { timer_->cancel(); }
  /// Call when the options have changed.
  void restart();

 private:
  uint64_t measure_memory();
  void close_largest(uint64_t bytes);
  Duration next_step(uint64_t resident) const;

  WorkerContext& context_;
  Connections& connections_;
  LoadProbe probe_;
  Instant release_at_{};  // free memory is not returned to the system again before
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::broker

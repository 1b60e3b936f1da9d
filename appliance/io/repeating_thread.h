// RepeatingThread: runs a task after each pause on a thread of its own, for a command whose main thread blocks. The
// destructor waits for a running task.
#pragma once

#include <functional>
#include <future>
#include <thread>
#include <utility>

#include "base/time.h"

namespace ph::io {

class RepeatingThread {
 public:
  RepeatingThread(Duration pause, std::function<void()> task)
      : thread_([pause, run = std::move(task), ended = end_.get_future()] {
          while (ended.wait_for(pause) == std::future_status::timeout) run();
        }) {}
  ~RepeatingThread() {
    end_.set_value();
    thread_.join();
  }
  RepeatingThread(const RepeatingThread&) = delete;
  RepeatingThread& operator=(const RepeatingThread&) = delete;

 private:
  std::promise<void> end_;
  std::thread thread_;
};

}  // namespace ph::io

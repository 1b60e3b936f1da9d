// LoopLag: measures how long each worker's loop takes to begin a new task. Event plane's loop.
#pragma once

#include <algorithm>
#include <atomic>
#include <memory>
#include <vector>

#include "io/loop.h"

namespace ph {

class LoopLag {
 public:
  /// Posts a task to each loop that has run the one before.
  void measure(const std::vector<std::unique_ptr<io::IoLoop>>& workers, Instant now) {
    while (probes_.size() < workers.size()) probes_.push_back(std::make_shared<Probe>());
    for (size_t i = 0; i < workers.size(); ++i) {
      if (probes_[i]->posted.load() != Instant{}) continue;
      probes_[i]->posted = now;
      workers[i]->post([probe = probes_[i], loop = workers[i].get()] {
        probe->lag = std::max(loop->now() - probe->posted.load(), Duration::zero());
        probe->posted = Instant{};
      });
    }
  }
  /// Returns the latest lag of each loop. A task that has not begun counts with its age.
  std::vector<double> seconds(Instant now) const {
    std::vector<double> out;
    for (const auto& probe : probes_) {
      const Instant posted = probe->posted;
      const Duration lag = posted == Instant{} ? probe->lag.load() : std::max(now - posted, probe->lag.load());
      out.push_back(std::chrono::duration<double>(lag).count());
    }
    return out;
  }

 private:
  struct Probe {
    std::atomic<Instant> posted{};  // Instant{}: no task is under way
    std::atomic<Duration> lag{};
  };
  std::vector<std::shared_ptr<Probe>> probes_;
};

}  // namespace ph

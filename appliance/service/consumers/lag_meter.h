// LagMeter: measures the lag of all named consumers in rounds, one category at a time. The pause between two rounds
// grows with their duration, so that measuring takes a small share of a core. Event plane's loop.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "service/consumers/context.h"
#include "store/chunk/chunk_index.h"

namespace ph::consumers {

class LagMeter {
 public:
  static constexpr Duration kPause = 1s;
  static constexpr int kIdleShare = 20;  // the pause is longer by so many times the duration of the round

  /// `context` must outlive the meter. Destroy the meter after the loop has stopped.
  explicit LagMeter(const Context& context);

  /// Runs `done` after a round that begins as soon as possible; at once if kWaitingMax callers wait.
  void measure(port::Task done);

 private:
  static constexpr size_t kWaitingMax = 256;

  void begin_round();
  /// Measures the first category behind `previous`, or ends the round.
  void measure_after(const std::string& previous);

  const Context& context_;
  std::map<std::string, std::shared_ptr<chunk::ChunkIndex>> indexes_;  // by category; only the running job uses one
  Instant round_began_{};
  std::vector<port::Task> of_round_;
  std::vector<port::Task> of_next_round_;
  std::unique_ptr<port::Timer> timer_;  // pending between two rounds
};

}  // namespace ph::consumers

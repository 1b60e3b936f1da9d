// LagMeter: measures the lag of all named consumers in rounds, one category at a time. The pause between two rounds
// grows with the number of chunks, so that measuring takes a small share of a core. Event plane's loop.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "service/consumers/context.h"

namespace ph::consumers {

class LagMeter {
 public:
  static constexpr Duration kPause = 1s;
  static constexpr int kIdleShare = 20;  // the pause is longer by so many times the duration of the round

  /// `context` must outlive the meter. Destroy the meter after the loop has stopped.
  explicit LagMeter(const Context& context);

 private:
  /// Measures the first category behind `previous`, or ends the round.
  void measure_after(const std::string& previous);

  const Context& context_;
  Instant round_began_;
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::consumers

// Pace: how many messages a bridge publishes at a time and per second. Pure.
//
// The rate is the lower one of the configured and the learned rate. Some brokers drop messages above their rate without
// an answer, and MQTT has no way to announce that rate. The pace learns it from the acknowledgements before such a
// loss. The messages are spread evenly, because a burst at the beginning of a second can exceed the limit of a broker.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "base/rate.h"
#include "base/time.h"

namespace ph::bridge {

struct Rate {
  std::optional<uint64_t> per_second;  // nullopt: no limit; 0: no message is sent
  bool messages = false;               // the unit; otherwise bytes
};

class Pace {
 public:
  static constexpr uint64_t kLearnedMin = 5;  // messages per second
  static constexpr Duration kLearnedFor = std::chrono::minutes(10);

  void configure(const Rate& rate) { rate_ = rate; }
  /// Returns the time of the next message; Instant::max() if the rate is 0.
  Instant due(Instant now) const;
  void sent(size_t bytes, Instant now);
  void acknowledged(Instant now);

  /// Returns the number of messages in flight. It is 1 after slow_down(), and grows by 1 with each acknowledgement.
  size_t window() const { return window_; }
  void slow_down() { window_ = 1; }
  /// The broker has dropped messages. No effect if it has been slower than kLearnedMin since the last call.
  void exceeded(Instant now);
  /// Returns the learned messages per second; 0: there is no such limit.
  uint64_t learned(Instant now) const { return now < learned_until_ ? learned_ : 0; }

 private:
  Rate rate_;
  RateBucket configured_;
  RateBucket limited_;  // by learned_
  uint64_t learned_ = 0;
  Instant learned_until_{};
  size_t window_ = SIZE_MAX;
  Instant second_{};  // the beginning of the second that is being counted
  uint64_t in_second_ = 0;
  uint64_t in_busiest_second_ = 0;
};

}  // namespace ph::bridge

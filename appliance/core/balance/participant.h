// Participant: the part of one node in an evacuation or a rebalance. It follows the order of one coordinator at a time,
// and ends its part if that order is not repeated. Pure.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "core/balance/messages.h"

namespace ph::balance {

class Participant {
 public:
  explicit Participant(std::string self) : self_(std::move(self)) {}

  void on_order(const Order& order, Instant now);
  /// Returns the numbers of connections to close and of sessions to move now. Call each kTick. An order ends if it
  /// was not repeated for `silence_max`.
  Load tick(Load load, Duration silence_max, Instant now);

  const std::optional<Order>& order() const { return order_; }
  /// Returns whether the health checks of load balancers fail.
  bool is_donor() const { return order_ && order_->is_donor(self_); }
  bool refuses_clients() const { return is_donor() && order_->state() >= State::evicting_conns; }

 private:
  struct Pace {
    uint64_t due(uint64_t count, uint64_t goal, uint64_t rate, Instant now);

    uint64_t credit = 0;    // fractions of an eviction that earlier ticks have left
    uint64_t expected = 0;  // count after the last evictions
    Instant expected_until{};
  };

  const std::string self_;
  std::optional<Order> order_;
  Instant ordered_at_{};
  Pace connections_, sessions_;
};

}  // namespace ph::balance

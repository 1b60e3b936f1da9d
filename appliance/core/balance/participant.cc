#include "core/balance/participant.h"

#include <algorithm>

namespace ph::balance {
namespace {

constexpr uint64_t kTicksPerSecond = 1s / kTick;
constexpr Duration kEvictionTimeout = 10s;  // then evictions without an effect are repeated

}  // namespace

/// Counts ticks instead of time, so that no burst follows a stall.
uint64_t Participant::Pace::due(uint64_t count, uint64_t goal, uint64_t rate, Instant now) {
  // `count` may not include the last evictions yet. Without the correction, the node would go below its goal.
  if (goal > 0 && now < expected_until) count = std::min(count, expected);
  if (count <= goal) return 0;
  credit += rate;
  const uint64_t out = std::min(std::exchange(credit, credit % kTicksPerSecond) / kTicksPerSecond, count - goal);
  expected = count - out;
  expected_until = now + kEvictionTimeout;
  return out;
}

void Participant::on_order(const Order& order, Instant now) {
  if (order_ && order_->coordinator != order.coordinator) return;
  if (!order_) connections_ = sessions_ = Pace();
  order_ = order.state() != State::ended && order.takes_part(self_) ? std::optional(order) : std::nullopt;
  ordered_at_ = now;
}

Load Participant::tick(Load load, Duration silence_max, Instant now) {
  if (order_ && now - ordered_at_ >= silence_max) order_.reset();
  Load out;
  if (!refuses_clients()) return out;
  // A client whose CONNECT was being checked when the node closed can arrive in a later state.
  if (order_->state() == State::evicting_conns || order_->evacuation)
    out.connected = connections_.due(load.connected, order_->goal.connected, order_->rate.connected, now);
  if (order_->state() == State::evicting_sessions && !order_->recipients.empty())
    out.offline = sessions_.due(load.offline, order_->goal.offline, order_->rate.offline, now);
  return out;
}

}  // namespace ph::balance

#include "core/balance/participant.h"

#include <algorithm>

namespace ph::balance {
namespace {

constexpr uint64_t kTicksPerSecond = 1s / kTick;

/// Counts ticks instead of time, so that no burst follows a stall.
uint64_t due_evictions(uint64_t count, uint64_t goal, uint64_t rate, uint64_t& credit) {
  if (count <= goal) return 0;
  credit += rate;
  return std::min(std::exchange(credit, credit % kTicksPerSecond) / kTicksPerSecond, count - goal);
}

}  // namespace

void Participant::on_order(const Order& order, Instant now) {
  if (order_ && order_->coordinator != order.coordinator) return;
  order_ = order.state() != State::ended && order.takes_part(self_) ? std::optional(order) : std::nullopt;
  ordered_at_ = now;
}

Load Participant::tick(Load load, Instant now) {
  if (order_ && now - ordered_at_ >= kSilenceMax) order_.reset();
  Load out;
  if (!refuses_clients()) return out;
  // A client whose CONNECT was being checked when the node closed can arrive in a later state.
  if (order_->state() == State::evicting_conns || order_->evacuation)
    out.connected = due_evictions(load.connected, order_->goal.connected, order_->rate.connected, credit_.connected);
  if (order_->state() == State::evicting_sessions && !order_->recipients.empty())
    out.offline = due_evictions(load.offline, order_->goal.offline, order_->rate.offline, credit_.offline);
  return out;
}

}  // namespace ph::balance

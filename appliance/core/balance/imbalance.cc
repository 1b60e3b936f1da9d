#include "core/balance/imbalance.h"

#include <algorithm>

namespace ph::balance {

std::optional<Options> ImbalanceWatch::observe(const std::string& self, const Reports& reports,
                                               const ImbalancePolicy& policy, Instant now) {
  uint64_t nodes = 0;
  uint64_t total = 0;
  const Reports::value_type* busiest = nullptr;
  for (const auto& node : reports) {
    const Report& report = node.second;
    if (!report.coordinator.empty()) rebalance_ = now;
    if (!report.available) continue;
    ++nodes;
    total += report.load.connected;
    if (busiest == nullptr || report.load.connected > busiest->second.load.connected) busiest = &node;
  }
  const Report& own = reports.at(self);
  const uint64_t connections = own.load.connected;
  const bool above = own.available && connections >= policy.connections_min && 2 * connections * nodes >= 3 * total;
  since_ = above ? std::optional(since_.value_or(now)) : std::nullopt;
  alarm_.reset();
  if (!since_ || now - *since_ < policy.after) return std::nullopt;
  alarm_ = {connections, total / nodes};
  // Two coordinators would end each other's rebalance.
  if (!policy.rebalances || busiest->first != self || (rebalance_ && now - *rebalance_ < kPauseTimes * policy.after))
    return std::nullopt;
  rebalance_ = now;
  Options out;
  out.wait_health_check = out.wait_takeover = std::min(out.wait_takeover, policy.after / 10);
  out.connections.absolute = std::min(out.connections.absolute, policy.connections_min / 10);
  return out;
}

}  // namespace ph::balance

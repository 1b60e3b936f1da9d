#include "core/fleet/repeats.h"

#include <algorithm>
#include <ranges>

namespace ph::fleet {
namespace {

bool is_sending(const Row& row, Instant now) {
  return !row.forgotten && !row.record.revoked && row.state(now) == State::online && row.rate_is_current(now);
}

}  // namespace

Repeats::Repeats(const Registry& registry, Instant now) : now_(now) {
  for (const Row& row : registry.rows() | std::views::values) {
    if (!is_sending(row, now)) continue;
    for (const link::RouteReport& route : row.report.routes) {
      const uint64_t events = std::min(route.events_a_minute, row.totals.events_a_minute);
      if (route.receivers.empty()) received_[row.via] += events;  // the report names no receiver
      for (const auto& receiver : route.receivers) received_[receiver.node] += events / route.receivers.size();
    }
  }
}

uint64_t Repeats::of(const Row& row) const {
  if (!is_sending(row, now_)) return 0;
  const auto received = received_.find(row.name());
  uint64_t repeated = received == received_.end() ? 0 : received->second;
  std::map<std::string_view, uint64_t> fastest;  // by route
  for (const link::RouteReport& route : row.report.routes) {
    uint64_t& most = fastest[route.route];
    repeated += std::min(most, route.events_a_minute);
    most = std::max(most, route.events_a_minute);
  }
  return std::min(repeated, row.totals.events_a_minute);
}

}  // namespace ph::fleet

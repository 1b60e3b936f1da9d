#include "core/link/heartbeat.h"

#include <tuple>
#include <utility>

namespace ph::link {
namespace {

/// Routes are sorted by their lag, so their order is no fact.
bool has_same_facts(const Report& one, const Report& other) {
  const auto of_route = [](const RouteReport& r) {
    return std::tie(r.route, r.upstream, r.receivers, r.state, r.cause);
  };
  const auto of_node = [](const NodeState& s) {
    return std::tie(s.version, s.certificate_end, s.alarms_count, s.alarms);
  };
  return one.name == other.name && one.site == other.site &&
         of_node(one.state.value_or(NodeState())) == of_node(other.state.value_or(NodeState())) &&
         std::ranges::is_permutation(one.routes, other.routes, {}, of_route, of_route);
}

}  // namespace

void IdleLimit::survived(Duration silence) {
  if (suspected_ && silence >= *suspected_ - 2 * kReportInterval) suspected_.reset();
}

void IdleLimit::broke(Duration silence, Instant now) {
  // A single break is usually an outage.
  if (silence < 2 * kMin || !std::exchange(suspected_, silence)) return;
  suspected_.reset();
  interval_ = silence / 2;
  until_ = now + kKept;
}

bool ReportSchedule::due(const Report& report, Duration heartbeat, Numbers numbers, Instant now) const {
  // The next call must still come before the heartbeat, also if its timer is late.
  if (!last_ || now - sent_at_ + kReportInterval * 3 / 2 > heartbeat) return true;
  const bool same_facts = has_same_facts(report, *last_);
  if (same_facts && (report.routes == last_->routes || numbers == Numbers::with_heartbeat)) return false;
  return numbers == Numbers::always || paid_until_ < now + (same_facts ? kBurst : 2 * kBurst) * heartbeat;
}

void ReportSchedule::sent(const Report& report, Duration heartbeat, Numbers numbers, Instant now) {
  // A report that was nearly due costs nearly nothing.
  if (last_ && numbers != Numbers::always && (report.routes != last_->routes || !has_same_facts(report, *last_)))
    paid_until_ = std::max(paid_until_, now) + std::max<Duration>(heartbeat - (now - sent_at_), {});
  last_ = report;
  sent_at_ = now;
}

}  // namespace ph::link

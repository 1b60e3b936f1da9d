#include "service/dashboard/load_meter.h"

#include <algorithm>

namespace ph::dashboard {
namespace {

bool leads_to_peer(const admin::Status& status, const std::string& target, const std::set<std::string>& peers) {
  const auto upstream = std::ranges::find(status.upstreams, target, &admin::UpstreamRow::name);
  return upstream != status.upstreams.end() &&
         std::ranges::any_of(upstream->receivers, [&](const admin::ReceiverRow& r) { return peers.contains(r.node); });
}

}  // namespace

Load LoadMeter::sample(const admin::Status& status, const std::set<std::string>& peers, Instant now) {
  // The targets of a route read the same events: the fastest one has counted all, and the slowest one has the backlog.
  std::map<std::string, Route> routes;
  for (const admin::RouteRow& row : status.routes) {
    const port::TargetCounters& counters = row.counters;
    Route& route = routes[row.route];
    route.events = std::max(route.events, counters.in - std::min(counters.in, row.retried + row.replayed));
    route.waiting_bytes = std::max(route.waiting_bytes, counters.queued_bytes + counters.unread_bytes);
    route.counts_at_peer |= leads_to_peer(status, row.target, peers);
  }
  Load out{.span_ms = static_cast<uint64_t>((now - sampled_.value_or(now)) / 1ms)};
  for (const auto& [name, route] : routes) {
    out.waiting_bytes += route.waiting_bytes;
    const auto before = routes_.find(name);
    if (sampled_ && before != routes_.end() && !route.counts_at_peer)
      out.events += route.events - std::min(route.events, before->second.events);
  }
  routes_ = std::move(routes);
  sampled_ = now;
  recent_.push_back(out);
  if (recent_.size() > kSamplesInRate) recent_.pop_front();
  return out;
}

double LoadMeter::events_rate() const {
  Load all;
  for (const Load& load : recent_) all.add(load);
  return all.events_rate();
}

}  // namespace ph::dashboard

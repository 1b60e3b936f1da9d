#include "service/dashboard/links.h"

#include <algorithm>
#include <cmath>
#include <tuple>

#include "base/printable.h"
#include "base/utf8.h"
#include "core/link/reports.h"
#include "service/dashboard/json.h"

namespace ph::dashboard {
namespace {

using link::Report;
using link::RouteReport;
using link::RouteState;

/// Sets receivers, state and cause. The route works if one receiver does.
void describe_upstream(const admin::UpstreamRow& upstream, RouteReport& to) {
  std::map<RouteState, std::string> causes;
  for (const admin::ReceiverRow& r : upstream.receivers) {
    const RouteReport::Receiver receiver{r.node.empty() ? r.address : r.node, r.site};
    if (std::ranges::find(to.receivers, receiver) == to.receivers.end()) to.receivers.push_back(receiver);
    if (r.state == "unreachable")
      causes.emplace(RouteState::unreachable, r.address + ": " + r.last_error);
    else if (r.state != "ready")
      causes.emplace(RouteState::connecting, "");
    else if (!r.pause_reason.empty() && to.waiting_bytes > 0)
      causes.emplace(RouteState::paused, r.pause_reason + " at " + receiver.node);
    else
      causes.emplace(RouteState::ready, "");
  }
  for (const RouteState state :
       {RouteState::paused, RouteState::ready, RouteState::connecting, RouteState::unreachable})
    if (const auto found = causes.find(state); found != causes.end()) {
      std::tie(to.state, to.cause) = *found;
      return;
    }
}

uint64_t to_ms(double seconds) {
  return static_cast<uint64_t>(std::min(seconds * 1000, 1e15));
}

json::value to_seconds(std::optional<uint64_t> ms) {
  return ms ? json::value(static_cast<double>(*ms) / 1000) : json::value();
}

bool is_stale(const Report& report) {
  return report.down || link::is_overdue(report);
}

/// Returns the text of another node without control characters. Escapes would multiply the size of the overview.
std::string foreign_text(ByteView text, size_t bytes_max = Report::kNameMax) {
  return std::string(beginning(printable(text), bytes_max));
}

json::object link_row(const Report& report, const RouteReport& route, bool member) {
  const bool has_lag = route.state != RouteState::unreachable || route.lag_ms > 0;
  json::object out{
      {"state", link::name(route.state)},
      {"events_rate", static_cast<double>(route.events_a_minute) / 60},
      {"lag_seconds", to_seconds(has_lag ? std::optional(route.lag_ms) : std::nullopt)},
      {"drain_seconds", to_seconds(route.state == RouteState::unreachable ? std::nullopt : route.drain_ms)}};
  if (is_stale(report)) {
    const json::object last = out;
    for (auto& field : out) field.value() = nullptr;
    out["state"] = report.down ? "down" : "unknown";
    out["last_report"] = last;
  }
  json::array to;
  for (const RouteReport::Receiver& r : route.receivers)
    to.push_back(json::object{{"node", foreign_text(r.node)}, {"site", foreign_text(r.site)}});
  out.insert({{"node", foreign_text(report.name)},
              {"site", foreign_text(report.site)},
              {"member", member},
              {"route", foreign_text(route.route)},
              {"upstream", foreign_text(route.upstream)},
              {"to", std::move(to)},
              {"cause", foreign_text(route.cause, Report::kCauseMax)},
              {"age_seconds", to_seconds(report.age_ms)},
              {"stale", is_stale(report)},
              {"waiting_bytes", route.waiting_bytes},
              {"waiting_events", route.waiting_events}});
  return out;
}

/// Returns the best report of each origin: its own if it is in this cluster, otherwise the newest.
std::map<NodeId, const Report*> newest_reports(const std::vector<Report>& reports) {
  const auto rank = [](const Report& r) { return std::tuple(is_stale(r), r.hops > 0, r.age_ms); };
  std::map<NodeId, const Report*> out;
  std::set<std::pair<ByteView, ByteView>> alive;
  for (const Report& report : reports) {
    if (const Report*& best = out[report.origin]; !best || rank(report) < rank(*best)) best = &report;
    if (!is_stale(report)) alive.emplace(report.name, report.site);
  }
  // A node that was installed again has a new id.
  std::erase_if(out,
                [&](const auto& r) { return is_stale(*r.second) && alive.contains({r.second->name, r.second->site}); });
  return out;
}

}  // namespace

void Rates::sample(Counters counters, Instant now) {
  before_ = std::exchange(latest_, std::move(counters));
  span_ = now - std::exchange(at_, now);
}

double Rates::of(const std::string& name) const {
  const auto before = before_.find(name), latest = latest_.find(name);
  if (before == before_.end() || latest == latest_.end() || latest->second < before->second || span_ <= 0s) return 0;
  return static_cast<double>(latest->second - before->second) / std::chrono::duration<double>(span_).count();
}

std::vector<RouteReport> route_reports(const admin::Status& status, Rates& rates, Instant now) {
  const auto key = [](const admin::RouteRow& row) { return row.route + "\n" + row.target; };
  Rates::Counters delivered;
  for (const admin::RouteRow& row : status.routes) {
    delivered[key(row)] = row.counters.delivered;
    delivered[key(row) + "\nlooped"] = row.looped;
  }
  rates.sample(std::move(delivered), now);
  std::vector<RouteReport> out;
  for (const admin::RouteRow& row : status.routes) {
    const auto upstream = std::ranges::find(status.upstreams, row.target, &admin::UpstreamRow::name);
    if (upstream == status.upstreams.end()) continue;
    const double sent = std::max(0.0, rates.of(key(row)) - rates.of(key(row) + "\nlooped"));
    out.push_back({.route = row.route,
                   .upstream = row.target,
                   .waiting_bytes = row.counters.queued_bytes + row.counters.unread_bytes,
                   .waiting_events = row.counters.queued,
                   .events_a_minute = static_cast<uint64_t>(std::round(sent * 60)),
                   .lag_ms = to_ms(admin::lag_seconds(row, status.now))});
    // The estimate is older than the other numbers: 0 may be from a time without a backlog.
    if (row.drain_seconds && (*row.drain_seconds > 0 || out.back().waiting_bytes == 0))
      out.back().drain_ms = to_ms(*row.drain_seconds);
    describe_upstream(*upstream, out.back());
  }
  std::ranges::stable_sort(out, std::greater(), &RouteReport::lag_ms);
  return out;
}

LinkRows link_rows(const std::vector<Report>& reports, const std::set<NodeId>& members) {
  using Link = std::pair<const Report*, const RouteReport*>;
  std::vector<Link> all;
  for (const auto& [origin, report] : newest_reports(reports))
    for (const RouteReport& route : report->routes) all.emplace_back(report, &route);
  // In whole seconds, so that healthy links keep their places.
  std::ranges::stable_sort(all, std::greater(), [](const Link& l) {
    return std::pair(is_stale(*l.first) || l.second->state >= RouteState::paused, l.second->lag_ms / 1000);
  });
  LinkRows out;
  out.count = all.size();
  all.resize(std::min(all.size(), LinkRows::kRowsMax));
  for (const auto& [report, route] : all)
    out.rows.push_back(link_row(*report, *route, members.contains(report->origin)));
  return out;
}

}  // namespace ph::dashboard

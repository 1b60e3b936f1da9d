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

/// The values that a stale report does not have for the present.
constexpr Column<RouteReport> kPaceColumns[] = {
    {"state", "ready|connecting|paused|unreachable", "", PH_VALUE(link::name(row.state))},
    {"events_rate", "number", "", PH_VALUE(static_cast<double>(row.events_a_minute) / 60)},
    {"lag_seconds", "number?", "",
     PH_VALUE_IF(row.state != RouteState::unreachable || row.lag_ms > 0, to_seconds(row.lag_ms))},
    {"drain_seconds", "number?", "", PH_VALUE_IF(row.state != RouteState::unreachable, to_seconds(row.drain_ms))},
};

constexpr Column<RouteReport::Receiver> kLinkEndColumns[] = {
    {"node", "string", "", PH_VALUE(foreign_text(row.node))},
    {"site", "string", "", PH_VALUE(foreign_text(row.site))},
};

struct ShownLink {
  const Report& report;
  const RouteReport& route;
  bool member;
  bool rate_is_current;
  std::string_view verdict;
};

json::value present_pace(const ShownLink& shown) {
  json::object out = row_json(kPaceColumns, shown.route);
  if (!shown.rate_is_current && shown.route.events_a_minute > 0) out["events_rate"] = nullptr;
  if (!is_stale(shown.report)) return out;
  for (auto& field : out) field.value() = nullptr;
  out["state"] = shown.report.down ? "down" : "unknown";
  return out;
}

admin::Properties present_pace_fields() {
  admin::Properties out = fields_of(kPaceColumns);
  for (http::Property& field : out)
    if (!field.type.ends_with('?')) field.type += field.name == "state" ? "|down|unknown" : "?";
  return out;
}

constexpr Column<ShownLink> kLinkColumns[] = {
    {"", "object", "", present_pace, present_pace_fields},
    {"last_report", "optional object", "", PH_NESTED(kPaceColumns, is_stale(row.report) ? &row.route : nullptr)},
    {"node", "string", "", PH_VALUE(foreign_text(row.report.name))},
    {"site", "string", "", PH_VALUE(foreign_text(row.report.site))},
    {"member", "boolean", "", PH_VALUE(row.member)},
    {"route", "string", "", PH_VALUE(foreign_text(row.route.route))},
    {"upstream", "string", "", PH_VALUE(foreign_text(row.route.upstream))},
    {"to", "array", "", PH_NESTED(kLinkEndColumns, row.route.receivers)},
    {"cause", "string", "", PH_VALUE(foreign_text(row.route.cause, Report::kCauseMax))},
    {"age_seconds", "number", "", PH_VALUE(to_seconds(row.report.age_ms))},
    {"stale", "boolean", "Whether the reports have ended. Rate, lag and time to drain are then null.",
     PH_VALUE(is_stale(row.report))},
    {"verdict", "missing|unknown|stale|on_the_way|complete?", "Of the path audit, for all events of the node.",
     PH_VALUE_IF(!row.verdict.empty(), row.verdict)},
    {"waiting_bytes", "integer", "", PH_VALUE(row.route.waiting_bytes)},
    {"waiting_events", "integer", "Without the lines of files that are not read yet.",
     PH_VALUE(row.route.waiting_events)},
};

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

LinkRows link_rows(const std::vector<Report>& reports, const std::set<NodeId>& members,
                   const RateIsCurrent& rate_is_current, const VerdictOf& verdict_of) {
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
  for (const auto& [report, route] : all) {
    const bool member = members.contains(report->origin);
    const bool current = member || !rate_is_current || rate_is_current(report->name);
    out.rows.push_back(
        row_json(kLinkColumns, {*report, *route, member, current, verdict_of ? verdict_of(report->name) : ""}));
  }
  return out;
}

std::vector<http::Property> link_fields() {
  return fields_of(kLinkColumns);
}

}  // namespace ph::dashboard

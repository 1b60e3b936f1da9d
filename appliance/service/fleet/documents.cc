#include "service/fleet/documents.h"

#include "service/admin/access_api.h"
#include "service/admin/alarm_kinds.h"
#include "service/admin/columns.h"

namespace ph::fleet {
namespace {

using admin::Column;
using boost::json::value;

value seconds_of(uint64_t ms) {
  return static_cast<double>(ms) / 1000;
}

value text_or_null(std::string_view text) {
  return text.empty() ? value() : value(text);
}

constexpr Column<link::AlarmReport> kGatewayAlarmColumns[] = {
    {"code", "string", "Kind of the condition.", [](const link::AlarmReport& a) { return value(a.code); }},
    {"severity", "string", "\"warning\", \"error\" or \"critical\".",
     [](const link::AlarmReport& a) {
       return value(admin::name(std::min(static_cast<admin::Severity>(a.severity), admin::Severity::critical)));
     }},
    {"about", "string", "Route, upstream or directory.", [](const link::AlarmReport& a) { return value(a.about); }},
};

constexpr Column<link::RouteReport> kGatewayRouteColumns[] = {
    {"route", "string", "", [](const link::RouteReport& r) { return value(r.route); }},
    {"upstream", "string", "", [](const link::RouteReport& r) { return value(r.upstream); }},
    {"state", "string", "\"ready\", \"connecting\", \"paused\" or \"unreachable\".",
     [](const link::RouteReport& r) { return value(link::name(r.state)); }},
    {"cause", "string", "Of the last two states.", [](const link::RouteReport& r) { return value(r.cause); }},
    {"lag_seconds", "number", "", [](const link::RouteReport& r) { return seconds_of(r.lag_ms); }},
    {"waiting_bytes", "integer", "", [](const link::RouteReport& r) { return value(r.waiting_bytes); }},
    {"events_rate", "number", "Events a second.",
     [](const link::RouteReport& r) { return value(static_cast<double>(r.events_a_minute) / 60); }},
};

struct Shown {
  const Row& row;
  Now now;

  const std::optional<link::NodeState>& state() const { return row.report.state; }
  value if_reported(value number) const { return row.report.serial != 0 ? std::move(number) : value(); }
};

value alarms_of(const Shown& g) {
  boost::json::array out;
  if (g.state())
    for (const link::AlarmReport& alarm : g.state()->alarms) out.push_back(row_json(kGatewayAlarmColumns, alarm));
  return out;
}

value certificate_end_of(const Shown& g) {
  constexpr uint64_t kLastSecond = 253'402'300'799;  // of the year 9999
  if (!g.state() || !g.state()->certificate_end) return {};
  const auto end = static_cast<int64_t>(std::min(*g.state()->certificate_end, kLastSecond));
  return value(admin::rfc3339(from_unix_ms(end * 1000)));
}

constexpr Column<GatewayRecord> kGatewayPlanColumns[] = {
    {"serial", "integer", "", [](const GatewayRecord& r) { return value(r.serial); }},
    {"signed_at", "string", "",
     [](const GatewayRecord& r) { return value(admin::rfc3339(from_unix_ms(static_cast<int64_t>(r.serial)))); }},
    {"phase", "string", "", [](const GatewayRecord& r) { return value(r.phase); }},
    {"failed", "boolean", "", [](const GatewayRecord& r) { return value(r.failed); }},
    {"detail", "string", "The cause of a failure or delay.", [](const GatewayRecord& r) { return value(r.detail); }},
};

struct ShownDifference {
  const Difference& of;
  Now now;
};

constexpr Column<ShownDifference> kDifferenceColumns[] = {
    {"kind", "string", "", [](const ShownDifference& d) { return value(d.of.kind); }},
    {"text", "string", "", [](const ShownDifference& d) { return value(d.of.text); }},
    {"remedy", "string", "", [](const ShownDifference& d) { return value(d.of.remedy); }},
    {"since_at", "string", "When this node has first seen it.",
     [](const ShownDifference& d) { return value(admin::rfc3339(d.now.wall_time_of(d.of.since))); }},
    {"lasting", "boolean", "Whether it raises an alarm.",
     [](const ShownDifference& d) { return value(d.of.lasts == Difference::Lasts::now); }},
};

value differences_json(const Shown& g) {
  boost::json::array out;
  for (const Difference& each : g.row.record.differences)
    out.push_back(row_json(kDifferenceColumns, ShownDifference{each, g.now}));
  return out;
}

constexpr Column<Shown> kGatewayColumns[] = {
    {"name", "string", "Name of the node.", [](const Shown& g) { return value(g.row.name()); }},
    {"site", "string", "", [](const Shown& g) { return value(g.row.report.site); }},
    {"node_id", "string", "", [](const Shown& g) { return value(g.row.report.origin.hex()); }},
    {"state", "string", "\"online\", \"away\" or \"silent\". The members from `version` on are as of the last contact.",
     [](const Shown& g) { return value(kStateNames[static_cast<size_t>(g.row.state(g.now.instant))]); }},
    {"last_contact_at", "string", "",
     [](const Shown& g) { return value(admin::rfc3339(g.now.wall_time_of(g.row.contact))); }},
    {"last_contact_seconds", "integer", "Time since then.",
     [](const Shown& g) { return value((g.now.instant - g.row.contact) / 1s); }},
    {"silent_after_seconds", "integer?", "null: the gateway is not watched.",
     [](const Shown& g) { return g.row.silent_after ? value(*g.row.silent_after / 1s) : value(); }},
    {"via", "string?", "The last relay on its way; null: none.",
     [](const Shown& g) { return text_or_null(g.row.via); }},
    {"name_shared", "boolean", "Whether two nodes have this name.",
     [](const Shown& g) { return value(g.now.instant < g.row.shared_until); }},
    {"relays_refused", "boolean", "Whether it passes on reports that its `relays` on this node do not permit.",
     [](const Shown& g) { return value(g.now.instant < g.row.refused_until); }},
    {"enrolment", "string?", R"("enrolled" or "revoked"; null: it has not enrolled at this manager.)",
     [](const Shown& g) {
       return text_or_null(g.row.record.revoked ? "revoked" : g.row.record.enrolled ? "enrolled" : "");
     }},
    {"group", "string?", "", [](const Shown& g) { return text_or_null(g.row.record.group); }},
    {"plan", "object?", "Its part in the rollout of its group.",
     [](const Shown& g) {
       return g.row.record.serial == 0 ? value() : value(row_json(kGatewayPlanColumns, g.row.record));
     }},
    {"differences", "array", "Between its desired and its reported state.", differences_json},
    {"version", "string?", "null here and below: the gateway, or a relay on its way, is too old to report the value.",
     [](const Shown& g) { return text_or_null(version_of(g.row)); }},
    {"architecture", "string?", "",
     [](const Shown& g) { return g.state() ? value(g.state()->architecture) : value(); }},
    {"uptime_seconds", "integer?", "",
     [](const Shown& g) { return g.state() ? value(g.state()->uptime_seconds) : value(); }},
    {"lag_seconds", "number?", "Highest lag of its routes to upstreams.",
     [](const Shown& g) { return g.if_reported(seconds_of(g.row.totals.lag_ms)); }},
    {"waiting_bytes", "integer?", "", [](const Shown& g) { return g.if_reported(g.row.totals.waiting_bytes); }},
    {"events_rate", "number?", "Events a second.",
     [](const Shown& g) { return g.if_reported(static_cast<double>(g.row.totals.events_a_minute) / 60); }},
    {"routes_count", "integer?", "", [](const Shown& g) { return g.if_reported(g.row.totals.routes); }},
    {"alarms_count", "integer?", "",
     [](const Shown& g) { return g.state() ? value(g.state()->alarms_count) : value(); }},
    {"alarms", "array", "The most severe ones, at most 8.", alarms_of},
    {"disk_free_bytes", "integer?", "Of its fullest file system.",
     [](const Shown& g) {
       return g.state() && g.state()->disk_free_bytes ? value(*g.state()->disk_free_bytes) : value();
     }},
    {"certificate_expires_at", "string?", "Of its certificate that ends first; also null without TLS.",
     certificate_end_of},
};

constexpr Column<Group> kGroupColumns[] = {
    {"gateways", "integer", "", [](const Group& g) { return value(g.gateways); }},
    {"online", "integer", "", [](const Group& g) { return value(g.online); }},
    {"away", "integer", "", [](const Group& g) { return value(g.away); }},
    {"silent", "integer", "", [](const Group& g) { return value(g.silent); }},
    {"revoked", "integer", "They count in no state.", [](const Group& g) { return value(g.revoked); }},
    {"differing", "integer", "Gateways with a lasting difference.", [](const Group& g) { return value(g.differing); }},
    {"alarmed", "integer", "Gateways with an alarm. This member and those below count online ones only.",
     [](const Group& g) { return value(g.alarmed); }},
    {"behind", "integer", "Gateways with a lag above a minute.", [](const Group& g) { return value(g.behind); }},
    {"certificates_ending", "integer", "Gateways with a certificate that ends within 30 days.",
     [](const Group& g) { return value(g.certificates_ending); }},
    {"lag_seconds", "number", "The highest one.", [](const Group& g) { return seconds_of(g.totals.lag_ms); }},
    {"waiting_bytes", "integer", "", [](const Group& g) { return value(g.totals.waiting_bytes); }},
    {"events_rate", "number", "Events a second. Relayed events count once, at their origin.",
     [](const Group& g) { return value(static_cast<double>(g.totals.events_a_minute) / 60); }},
};

}  // namespace

boost::json::object gateway_json(const Row& row, Now now, bool routes) {
  boost::json::object out = row_json(kGatewayColumns, Shown{row, now});
  if (!routes) return out;
  boost::json::array& rows = out["routes"].emplace_array();
  for (const link::RouteReport& route : row.report.routes) rows.push_back(row_json(kGatewayRouteColumns, route));
  return out;
}

std::vector<http::Property> gateway_fields(bool routes) {
  std::vector<http::Property> out = fields_of(kGatewayColumns);
  for (http::Property& field : out) {
    if (field.name == "alarms") field.members = fields_of(kGatewayAlarmColumns);
    if (field.name == "plan") field.members = fields_of(kGatewayPlanColumns);
    if (field.name == "differences") field.members = fields_of(kDifferenceColumns);
  }
  if (routes)
    out.push_back({"routes", "array", "Those with the highest lag, at most 8.", fields_of(kGatewayRouteColumns)});
  return out;
}

boost::json::object group_json(const Group& group) {
  return row_json(kGroupColumns, group);
}

std::vector<http::Property> group_fields() {
  return fields_of(kGroupColumns);
}

}  // namespace ph::fleet

#include "service/fleet/documents.h"

#include <span>

#include "service/admin/access_api.h"
#include "service/admin/alarm_kinds.h"
#include "service/admin/columns.h"

namespace ph::fleet {
namespace {

using admin::Column;
using admin::text_or_null;
using boost::json::value;

value seconds_of(uint64_t ms) {
  return static_cast<double>(ms) / 1000;
}

constexpr Column<link::AlarmReport> kGatewayAlarmColumns[] = {
    {"code", "string", "Kind of the condition.", PH_VALUE(row.code)},
    {"severity", "warning|error|critical", "\"warning\", \"error\" or \"critical\".",
     PH_VALUE(admin::name(std::min(static_cast<admin::Severity>(row.severity), admin::Severity::critical)))},
    {"about", "string", "Route, upstream or directory.", PH_VALUE(row.about)},
};

constexpr Column<link::RouteReport> kGatewayRouteColumns[] = {
    {"route", "string", "", PH_VALUE(row.route)},
    {"upstream", "string", "", PH_VALUE(row.upstream)},
    {"state", "ready|connecting|paused|unreachable", "\"ready\", \"connecting\", \"paused\" or \"unreachable\".",
     PH_VALUE(link::name(row.state))},
    {"cause", "string", "Of the last two states.", PH_VALUE(row.cause)},
    {"lag_seconds", "number", "", PH_VALUE(seconds_of(row.lag_ms))},
    {"waiting_bytes", "integer", "", PH_VALUE(row.waiting_bytes)},
    {"events_rate", "number", "Events a second.", PH_VALUE(static_cast<double>(row.events_a_minute) / 60)},
};

struct Shown {
  const Row& of;
  Now now;

  const std::optional<link::NodeState>& state() const { return of.report.state; }
  bool reported() const { return of.report.serial != 0; }
};

std::span<const link::AlarmReport> alarms_of(const Shown& g) {
  return g.state() ? g.state()->alarms : std::span<const link::AlarmReport>();
}

value certificate_end_of(const Shown& g) {
  constexpr uint64_t kLastSecond = 253'402'300'799;  // of the year 9999
  if (!g.state() || !g.state()->certificate_end) return {};
  const auto end = static_cast<int64_t>(std::min(*g.state()->certificate_end, kLastSecond));
  return value(admin::rfc3339(from_unix_ms(end * 1000)));
}

constexpr Column<GatewayRecord> kGatewayPlanColumns[] = {
    {"serial", "integer", "", PH_VALUE(row.serial)},
    {"signed_at", "string", "", PH_VALUE(from_unix_ms(static_cast<int64_t>(row.serial)))},
    {"phase", "string", "", PH_VALUE(row.phase)},
    {"failed", "boolean", "", PH_VALUE(row.failed)},
    {"detail", "string", "The cause of a failure or delay.", PH_VALUE(row.detail)},
};

constexpr Column<Verdict> kGatewayVerdictColumns[] = {
    {"state", "missing|unknown|stale|on_the_way|complete", "", PH_VALUE(row.state)},
    {"intact", "boolean", "", PH_VALUE(row.intact)},
    {"reason", "string", "", PH_VALUE(row.reason)},
    {"on_the_way", "integer", "", PH_VALUE(row.on_the_way)},
    {"missing", "integer", "", PH_VALUE(row.missing)},
};

struct ShownDifference {
  const Difference& of;
  Now now;
};

constexpr Column<ShownDifference> kDifferenceColumns[] = {
    {"kind", "string", "", PH_VALUE(row.of.kind)},
    {"text", "string", "", PH_VALUE(row.of.text)},
    {"remedy", "string", "", PH_VALUE(row.of.remedy)},
    {"since_at", "string", "When this node has first seen it.", PH_VALUE(row.now.wall_time_of(row.of.since))},
    {"lasting", "boolean", "Whether it raises an alarm.", PH_VALUE(row.of.lasts == Difference::Lasts::now)},
};

value differences_json(const Shown& g) {
  boost::json::array out;
  for (const Difference& each : g.of.record.differences)
    out.push_back(row_json(kDifferenceColumns, ShownDifference{each, g.now}));
  return out;
}

constexpr Column<Shown> kGatewayColumns[] = {
    {"name", "string", "Name of the node.", PH_VALUE(row.of.name())},
    {"role", "gateway|datacenter",
     R"("datacenter" for a node that asks this manager for revocations, and passes no events on; else "gateway".)",
     PH_VALUE(row.of.record.datacenter ? "datacenter" : "gateway")},
    {"site", "string", "", PH_VALUE(row.of.report.site)},
    {"node_id", "string", "", PH_VALUE(row.of.report.origin.hex())},
    {"state", "online|away|silent",
     "\"online\", \"away\" or \"silent\". The members from `version` on are as of the last contact.",
     PH_VALUE(kStateNames[static_cast<size_t>(row.of.state(row.now.instant))])},
    {"last_contact_at", "string", "", PH_VALUE(row.now.wall_time_of(row.of.contact))},
    {"last_contact_seconds", "integer", "Time since then.", PH_VALUE((row.now.instant - row.of.contact) / 1s)},
    {"silent_after_seconds", "integer?", "null: the gateway is not watched.",
     PH_VALUE_IF(row.of.silent_after, *row.of.silent_after / 1s)},
    {"via", "string?", "The last relay on its way; null: none.", PH_VALUE(text_or_null(row.of.via))},
    {"name_shared", "boolean", "Whether two nodes have this name.", PH_VALUE(row.now.instant < row.of.shared_until)},
    {"relays_refused", "boolean", "Whether it passes on reports that its `relays` on this node do not permit.",
     PH_VALUE(row.now.instant < row.of.refused_until && !row.of.record.datacenter)},
    {"enrolment", "enrolled|revoked?", R"("enrolled" or "revoked"; null: it has not enrolled at this manager.)",
     PH_VALUE(text_or_null(row.of.record.revoked    ? "revoked"
                           : row.of.record.enrolled ? "enrolled"
                                                    : ""))},
    {"group", "string?", "", PH_VALUE(text_or_null(row.of.record.group))},
    {"plan", "object?", "Its part in the rollout of its group.",
     PH_NESTED(kGatewayPlanColumns, row.of.record.serial == 0 ? nullptr : &row.of.record)},
    {"differences", "array", "Between its desired and its reported state.", differences_json,
     [] { return fields_of(kDifferenceColumns); }},
    {"verdict", "object?", "Of the path audit, for all its events; null: none of them ends here.",
     PH_NESTED(kGatewayVerdictColumns, row.of.record.verdict ? &*row.of.record.verdict : nullptr)},
    {"version", "string?", "null here and below: the gateway, or a relay on its way, is too old to report the value.",
     PH_VALUE(text_or_null(version_of(row.of)))},
    {"architecture", "string?", "", PH_VALUE_IF(row.state(), row.state()->architecture)},
    {"uptime_seconds", "integer?", "", PH_VALUE_IF(row.state(), row.state()->uptime_seconds)},
    {"lag_seconds", "number?", "Highest lag of its routes to upstreams.",
     PH_VALUE_IF(row.reported(), seconds_of(row.of.totals.lag_ms))},
    {"waiting_bytes", "integer?", "", PH_VALUE_IF(row.reported(), row.of.totals.waiting_bytes)},
    {"events_rate", "number?", "Events a second.",
     PH_VALUE_IF(row.reported(), static_cast<double>(row.of.totals.events_a_minute) / 60)},
    {"rate_current", "boolean", "false: the gateway is not online, or this node no longer sees events at that rate.",
     PH_VALUE(row.of.state(row.now.instant) == State::online && row.of.rate_is_current(row.now.instant))},
    {"routes_count", "integer?", "", PH_VALUE_IF(row.reported(), row.of.totals.routes)},
    {"alarms_count", "integer?", "", PH_VALUE_IF(row.state(), row.state()->alarms_count)},
    {"alarms", "array", "The most severe ones, at most 8.", PH_NESTED(kGatewayAlarmColumns, alarms_of(row))},
    {"disk_free_bytes", "integer?", "Of its fullest file system.",
     PH_VALUE_IF(row.state(), row.state()->disk_free_bytes)},
    {"certificate_expires_at", "string?", "Of its certificate that ends first; also null without TLS.",
     certificate_end_of},
};

constexpr Column<Shown> kGatewayDetailColumns[] = {
    {"", "object", "", PH_NESTED(kGatewayColumns, row)},
    {"routes", "array", "Those with the highest lag, at most 8.",
     PH_NESTED(kGatewayRouteColumns, row.of.report.routes)},
};

constexpr Column<Group> kGroupColumns[] = {
    {"gateways", "integer", "", PH_VALUE(row.gateways)},
    {"online", "integer", "", PH_VALUE(row.online)},
    {"away", "integer", "", PH_VALUE(row.away)},
    {"silent", "integer", "", PH_VALUE(row.silent)},
    {"revoked", "integer", "They count in no state.", PH_VALUE(row.revoked)},
    {"differing", "integer", "Gateways with a lasting difference.", PH_VALUE(row.differing)},
    {"missing", "integer", "Gateways with this verdict of the path audit.", PH_VALUE(row.missing)},
    {"unknown", "integer", "Likewise.", PH_VALUE(row.unknown)},
    {"alarmed", "integer", "Gateways with an alarm. This member and those below count online ones only.",
     PH_VALUE(row.alarmed)},
    {"behind", "integer", "Gateways with a lag above a minute.", PH_VALUE(row.behind)},
    {"certificates_ending", "integer", "Gateways with a certificate that ends within 30 days.",
     PH_VALUE(row.certificates_ending)},
    {"lag_seconds", "number", "The highest one.", PH_VALUE(seconds_of(row.totals.lag_ms))},
    {"waiting_bytes", "integer", "", PH_VALUE(row.totals.waiting_bytes)},
    {"events_rate", "number", "Events a second. Relayed events count once, at their origin.",
     PH_VALUE(static_cast<double>(row.totals.events_a_minute) / 60)},
};

}  // namespace

boost::json::object gateway_json(const Row& row, Now now, bool routes) {
  return routes ? row_json(kGatewayDetailColumns, {row, now}) : row_json(kGatewayColumns, {row, now});
}

std::vector<http::Property> gateway_fields(bool routes) {
  return routes ? fields_of(kGatewayDetailColumns) : fields_of(kGatewayColumns);
}

boost::json::object group_json(const Group& group) {
  return row_json(kGroupColumns, group);
}

std::vector<http::Property> group_fields() {
  return fields_of(kGroupColumns);
}

}  // namespace ph::fleet

#include "service/admin/status_json.h"

#include <fmt/core.h>

#include "service/admin/columns.h"
#include "service/admin/consumer_rows.h"
#include "service/admin/drop_rows.h"

namespace ph::admin {
namespace {

boost::json::value numbers_object(const Numbers& from) {
  boost::json::object out;
  for (const Number& number : from)
    if (!number.key.empty()) out[number.key] = number.value;
  return out;
}

constexpr Column<Numbers> kNumberColumns[] = {{"*", "metrics", "", numbers_object}};

struct ShownRoute {
  const RouteRow& of;
  WallTime now;
};

boost::json::value counters_object(const ShownRoute& route) {
  boost::json::object out;
  for (const auto& metric : port::TargetCounters::kMetrics) out[metric.key] = route.of.counters.*metric.member;
  return out;
}

Properties counter_fields() {
  Properties out;
  for (const auto& metric : port::TargetCounters::kMetrics)
    add_field(out, metric.key, "integer", metric.family.help, nullptr);
  return out;
}

constexpr Column<ShownRoute> kTargetColumns[] = {
    {"route", "string", "Name of the route.", PH_VALUE(row.of.route)},
    {"target", "string", "Name of the target.", PH_VALUE(row.of.target)},
    {"", "object", "", counters_object, counter_fields},
    {"retried", "integer", "Events of dead letters that were sent again; `in` counts them twice.",
     PH_VALUE(row.of.retried)},
    {"looped", "integer", "", PH_VALUE(row.of.looped)},
    {"replayed", "integer", "Events of chunks that were sent again; part of `in`.", PH_VALUE(row.of.replayed)},
    {"waiting_bytes", "integer", "", PH_VALUE(row.of.counters.queued_bytes + row.of.counters.unread_bytes)},
    {"oldest_unacked_seconds", "number", "Age of the oldest event that is not delivered.",
     PH_VALUE(lag_seconds(row.of, row.now))},
    {"drain_seconds", "number?", "Time until nothing waits; null: unknown, or never.", PH_VALUE(row.of.drain_seconds)},
};

boost::json::value routes_array(const Status& status) {
  boost::json::array out;
  for (const RouteRow& route : status.routes) out.push_back(row_json(kTargetColumns, {route, status.now}));
  return out;
}

constexpr Column<ReceiverRow> kReceiverColumns[] = {
    {"address", "string", "", PH_VALUE(row.address)},
    {"node", "string", "", PH_VALUE(row.node)},
    {"state", "string", "", PH_VALUE(row.state)},
    {"last_error", "string", "", PH_VALUE(row.last_error)},
    {"pause_reason", "string", "", PH_VALUE(row.pause_reason)},
    {"*", "metrics", "", PH_VALUE(numbers_object(row.numbers))},
};

constexpr Column<OwnerRow> kOwnerColumns[] = {
    {"address", "string", "", PH_VALUE(row.address)},
    {"configured", "boolean", "", PH_VALUE(row.configured)},
    {"batches", "integer", "", PH_VALUE(row.batches)},
    {"streams", "integer[]", "", PH_VALUE(row.streams)},
};

constexpr Column<UpstreamRow> kUpstreamColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"wanted_filters", "integer?", "", PH_VALUE(row.wanted_filters)},
    {"waits_for", "array", "", PH_NESTED(kOwnerColumns, row.waits_for)},
    {"receivers", "array", "", PH_NESTED(kReceiverColumns, row.receivers)},
    {"*", "metrics", "", PH_VALUE(numbers_object(row.numbers))},
};

constexpr Column<SpoolRow> kSpoolColumns[] = {
    {"route", "string", "Name of the route.", PH_VALUE(row.route)},
    {"*", "metrics", "", PH_VALUE(numbers_object(row.numbers))},
};

constexpr Column<DeadLetterRow> kDeadLetterColumns[] = {
    {"route", "string", "", PH_VALUE(row.route)},
    {"letters", "integer", "", PH_VALUE(row.letters)},
    {"waiting_events", "integer", "", PH_VALUE(row.waiting_events)},
    {"*", "metrics", "", PH_VALUE(numbers_object(row.numbers))},
};

constexpr Column<FileRow> kFileColumns[] = {
    {"path", "string", "", PH_VALUE(row.path)},
    {"reason", "string", "", PH_VALUE(row.reason)},
};

constexpr Column<AgentRow> kAgentColumns[] = {
    {"agent", "object", "", PH_NESTED(kNumberColumns, row.numbers)},
    {"kept_files", "array", "", PH_NESTED(kFileColumns, row.kept_files)},
    {"skipped_files", "array", "", PH_NESTED(kFileColumns, row.skipped_files)},
};

constexpr Column<GapRow> kGapColumns[] = {
    {"sender", "string", "", PH_VALUE(row.sender)},         {"stream", "integer", "", PH_VALUE(row.stream)},
    {"first", "integer", "", PH_VALUE(row.first)},          {"last", "integer", "", PH_VALUE(row.last)},
    {"events", "integer", "", PH_VALUE(row.events)},        {"reason", "string", "", PH_VALUE(row.reason)},
    {"at_ms", "integer", "", PH_VALUE(to_unix_ms(row.at))},
};

constexpr Column<InputRow> kInputColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"protocol", "string", "", PH_VALUE(row.protocol)},
    {"address", "string", "", PH_VALUE(row.address)},
    {"*", "metrics", "", PH_VALUE(numbers_object(row.numbers))},
};

constexpr Column<TablesRow> kTablesColumns[] = {
    {"source", "string", "", PH_VALUE(row.source)},
    {"digest", "string", "", PH_VALUE(fmt::format("{:016x}", row.digest))},
    {"*", "metrics", "", PH_VALUE(numbers_object(row.numbers))},
};

boost::json::value consumers_array(const FilesRow& files) {
  boost::json::array out;
  for (const ConsumerRow& consumer : files.consumers) out.push_back(to_object(consumer));
  return out;
}

constexpr Column<FilesRow> kFilesColumns[] = {
    {"files", "object", "", PH_NESTED(kNumberColumns, row.numbers)},
    {"consumers", "array", "", consumers_array, consumer_fields},
};

constexpr Column<LossRow> kLostColumns[] = {
    {"code", "string", "", PH_VALUE(row.code)},      {"about", "string", "", PH_VALUE(row.about)},
    {"text", "string", "", PH_VALUE(row.text)},      {"unit", "string", "", PH_VALUE(row.unit)},
    {"amount", "integer", "", PH_VALUE(row.amount)}, {"resolved", "boolean", "", PH_VALUE(row.resolved)},
};

constexpr Column<Alarm> kStatusAlarmColumns[] = {
    {"code", "string", "", PH_VALUE(row.code)},
    {"severity", "warning|error|critical", "", PH_VALUE(name(severity_of(row.code)))},
    {"about", "string", "", PH_VALUE(row.about)},
    {"text", "string", "", PH_VALUE(row.text)},
    {"since_ms", "integer", "", PH_VALUE(to_unix_ms(row.since))},
};

constexpr Column<Reloads> kReloadColumns[] = {
    {"reloads", "integer", "", PH_VALUE(row.reloads)},
    {"error", "string", "", PH_VALUE(row.error)},
};

constexpr Column<Status> kStatusColumns[] = {
    {"node", "string", "Name of the node.", PH_VALUE(row.node)},
    {"site", "string", "", PH_VALUE(row.site)},
    {"node_id", "string", "", PH_VALUE(row.node_id)},
    {"version", "string", "", PH_VALUE(row.process.version)},
    {"pid", "integer", "", PH_VALUE(row.process.pid)},
    {"uptime_seconds", "integer", "", PH_VALUE(row.process.uptime_seconds)},
    {"time_ms", "integer", "", PH_VALUE(to_unix_ms(row.now))},
    {"configuration", "object", "", PH_NESTED(kReloadColumns, row.process.reloads)},
    {"data_level", "optional string", "", PH_VALUE(text_or_null(row.process.data_level))},
    {"awaiting_finalize", "optional string[]", "",
     PH_VALUE_IF(!row.process.data_level.empty(), row.process.awaiting_finalize)},
    {"notices", "optional string[]", "", PH_VALUE_IF(!row.process.notices.empty(), row.process.notices)},
    {"routes", "array", "", routes_array, [] { return fields_of(kTargetColumns); }},
    {"upstreams", "array", "", PH_NESTED(kUpstreamColumns, row.upstreams)},
    {"spool", "array", "", PH_NESTED(kSpoolColumns, row.spool)},
    {"dead_letters", "array", "", PH_NESTED(kDeadLetterColumns, row.dead_letters)},
    {"mask_overruns", "integer", "", PH_VALUE(row.mask_overruns)},
    {"", "optional object", "", PH_NESTED(kAgentColumns, row.agent)},
    {"receiver", "optional object", "", PH_NESTED(kNumberColumns, row.receiver)},
    {"gaps", "optional array", "", PH_NESTED(kGapColumns, row.receiver ? &row.gaps : nullptr)},
    {"fleet", "optional object", "", PH_NESTED(kNumberColumns, row.process.fleet)},
    {"inputs", "optional array", "", PH_NESTED(kInputColumns, row.inputs.empty() ? nullptr : &row.inputs)},
    {"tables", "optional object", "", PH_NESTED(kTablesColumns, row.tables)},
    {"", "optional object", "", PH_NESTED(kFilesColumns, row.files)},
    {"mqtt", "optional object", "", PH_NESTED(kNumberColumns, row.mqtt)},
    {"cluster", "optional object", "", PH_VALUE_IF(row.cluster, cluster_object(*row.cluster)), cluster_fields},
    {"network", "object", "", PH_NESTED(kNumberColumns, row.process.network)},
    {"lost", "array", "", PH_NESTED(kLostColumns, row.lost)},
    {"drops", "array", "", PH_VALUE(drops_array(row.ledger)), drop_fields},
    {"balances", "array", "", PH_VALUE(balances_array(row.ledger)), balance_fields},
    {"alarms", "array", "", PH_NESTED(kStatusAlarmColumns, row.alarms)},
};

}  // namespace

boost::json::object status_object(const Status& status) {
  return row_json(kStatusColumns, status);
}

Properties status_fields() {
  return fields_of(kStatusColumns);
}

}  // namespace ph::admin

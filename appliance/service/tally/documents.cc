#include "service/tally/documents.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <tuple>

#include "base/json_text.h"
#include "base/metrics.h"
#include "base/printable.h"
#include "service/admin/columns.h"
#include "service/admin/json_text.h"
#include "service/admin/prometheus.h"

namespace ph::tally {
namespace {

namespace json = boost::json;

struct Outcome {
  const char* name;
  uint64_t Row::* member;
  const char* help;
};
constexpr std::array kOutcomes = {
    Outcome{"arrived", &Row::arrived, "Stored or delivered by the audited receivers."},
    Outcome{"on_the_way", &Row::on_the_way, "Queued, in flight, or not read yet."},
    Outcome{"dropped", &Row::dropped, "Dropped by a policy; see drops."},
    Outcome{"elsewhere", &Row::elsewhere, "Sent while the routes did not lead here."},
    Outcome{"missing", &Row::missing, "Lost."},
    Outcome{"resolved", &Row::resolved, "Lost or unverified, and accepted by an operator."},
    Outcome{"unknown", &Row::unknown, "Not traceable; see reason."},
};

json::value time_or_null(uint64_t ms) {
  return ms == 0 ? json::value() : json::value(to_rfc3339(from_unix_ms(static_cast<int64_t>(ms))));
}

json::value outcomes_object(const Row& row) {
  json::object out;
  for (const Outcome& outcome : kOutcomes) out[outcome.name] = row.*outcome.member;
  return out;
}

admin::Properties outcome_fields() {
  admin::Properties out;
  for (const Outcome& outcome : kOutcomes) admin::add_field(out, outcome.name, "integer", outcome.help, nullptr);
  return out;
}

constexpr admin::Column<Row::Drop> kPathDropColumns[] = {
    {"node", "string", "", PH_VALUE(row.node)},
    {"policy", "string", "filter, spool_full, too_old, expired, dead_letter, drop_queued or target.",
     PH_VALUE(row.policy)},
    {"events", "integer", "", PH_VALUE(row.events)},
};

constexpr admin::Column<Row::Wait> kPathWaitColumns[] = {
    {"node", "string", "", PH_VALUE(row.node)},
    {"events", "integer", "", PH_VALUE(row.events)},
    {"dead_letters", "integer", "Events that wait for a retry. They are part of dropped.", PH_VALUE(row.dead_letters)},
};

/// Of a flow, and of all flows of an origin.
constexpr admin::Column<Row> kVerdictColumns[] = {
    {"origin", "string", "Name of the node that took the events; without a tally, its id.", PH_VALUE(origin_name(row))},
    {"origin_id", "string", "", PH_VALUE(to_hex(origin_of(row.flow)))},
    {"state", "missing|unknown|stale|on_the_way|complete", "missing, unknown, stale, on_the_way or complete.",
     PH_VALUE(name_of(row.state))},
    {"intact", "boolean", "false: a period has lost events or is unknown, or more than filters have dropped events.",
     PH_VALUE(row.intact)},
    {"complete_until", "string?", "The state complete covers the events before this time, on the clock of this node.",
     PH_VALUE(time_or_null(row.until_ms))},
    {"", "object", "", outcomes_object, outcome_fields},
    {"lost", "integer", "The part of resolved that was missing.", PH_VALUE(row.lost())},
    {"unread_bytes", "integer", "Size of the lines that wait in source files. They are not taken yet.",
     PH_VALUE(row.unread_bytes)},
};

constexpr admin::Column<Row> kOriginColumns[] = {
    {"", "object", "", PH_NESTED(kVerdictColumns, row)},
    {"reason", "string", "The worst category, and its state in words.", PH_VALUE(row.reason)},
};

constexpr admin::Column<Row> kPathColumns[] = {
    {"", "object", "", PH_NESTED(kVerdictColumns, row)},
    {"category", "string", "", PH_VALUE(category_of(row.flow))},
    {"reason", "string", "The state and the closed periods in words.", PH_VALUE(explain(row))},
    {"taken", "integer?", "Events that the origin had taken at its last tally, or that have arrived since.",
     PH_VALUE(row.taken)},
    {"unverified", "integer", "The part of resolved that an operator has closed while it was unknown.",
     PH_VALUE(row.unverified)},
    {"surplus", "integer", "Arrived events that the origin does not count, such as duplicates.", PH_VALUE(row.surplus)},
    {"unread_events", "integer", "Estimated number of the unread lines; part of on_the_way.",
     PH_VALUE(row.unread_events)},
    {"vanished_bytes", "integer", "Size of the lines that were deleted before the origin could take them.",
     PH_VALUE(row.vanished_bytes)},
    {"tally_at", "string?", "Time of the last tally, on the clock of the origin.",
     PH_VALUE(time_or_null(row.tally_ms))},
    {"compared_at", "string?", "The last comparison covers the events that the origin had sent by this time.",
     PH_VALUE(time_or_null(row.compared_ms))},
    {"missing_from", "string?", "The origin took the missing or lost events after this time.",
     PH_VALUE(time_or_null(row.from_ms))},
    {"missing_until", "string?", "It sent them before this time.", PH_VALUE(time_or_null(row.to_ms))},
    {"since_at", "string?", "End of the last closed period. The state covers the later events.",
     PH_VALUE(time_or_null(std::max(row.closed_ms, row.missing == 0 ? row.to_ms : 0)))},
    {"heard_at", "string?", "Last sign of life of the origin.", PH_VALUE(time_or_null(row.heard_ms))},
    {"waiting", "array", "", PH_NESTED(kPathWaitColumns, row.waiting)},
    {"drops", "array", "", PH_NESTED(kPathDropColumns, row.drops)},
};

struct PathReport {
  const std::vector<Row>& rows;
  size_t origins;
  uint64_t missing;
  const std::vector<std::string>& unreachable;
};

constexpr admin::Column<PathReport> kPathReportColumns[] = {
    {"state", "string", "The worst state of all rows; unknown if there is none.",
     PH_VALUE(name_of(row.rows.empty() ? State::unknown : row.rows.front().state))},
    {"intact", "boolean", "Whether all rows are.", PH_VALUE(std::ranges::all_of(row.rows, &Row::intact))},
    {"missing", "integer", "The sum of all rows.", PH_VALUE(row.missing)},
    {"count", "integer", "The number of rows, with those beyond the limit.", PH_VALUE(row.rows.size())},
    {"unreachable", "string[]", "Members of the cluster that have not answered.", PH_VALUE(row.unreachable)},
    {"origins_count", "integer", "", PH_VALUE(row.origins)},
    // The last two. rows_document() fills them as text.
    {"origins", "array", "The sum of the rows of each origin, the worst first.", PH_VALUE(json::array()),
     [] { return fields_of(kOriginColumns); }},
    {"data", "array", "A row for each origin and category, the worst states first.", PH_VALUE(json::array()),
     [] { return fields_of(kPathColumns); }},
};

}  // namespace

std::string rows_document(std::vector<Row> rows, size_t limit, const std::vector<std::string>& unreachable) {
  const auto order = [](const Row& row) { return std::tie(row.state, row.intact, row.origin, row.flow); };
  std::erase_if(rows, [](const Row& row) { return row.retired; });
  std::ranges::sort(rows, {}, order);
  uint64_t missing = 0;
  std::map<ByteView, std::optional<Row>> sums;
  for (const Row& row : rows) {
    missing += row.missing;
    add_flow(sums[origin_of(row.flow)], row);
  }
  std::vector<const Row*> origins;
  for (const auto& [id, sum] : sums)
    if (sum) origins.push_back(&*sum);
  std::ranges::sort(origins, {}, [&](const Row* row) { return order(*row); });
  // As an object, a row takes five times the memory of its text.
  std::string text = row_text(kPathReportColumns, {rows, origins.size(), missing, unreachable});
  constexpr std::string_view kBetween = R"(],"data":[)";
  text.resize(text.rfind(kBetween));
  for (size_t i = 0; i < std::min(origins.size(), limit); ++i)
    text.append(i == 0 ? "" : ",").append(row_text(kOriginColumns, *origins[i]));
  text += kBetween;
  for (size_t i = 0; i < std::min(rows.size(), limit); ++i)
    text.append(i == 0 ? "" : ",").append(row_text(kPathColumns, rows[i]));
  text += "]}";
  return text;
}

std::vector<http::Property> rows_document_help() {
  return fields_of(kPathReportColumns);
}

std::string rows_metrics(const std::map<Flow, Row>& rows) {
  std::map<std::string, std::optional<Row>> origins;
  uint64_t missing = 0, unknown = 0, stale = 0;
  for (const auto& [flow, row] : rows) {
    if (row.retired) continue;
    add_flow(origins[admin::escaped_label(printable(origin_name(row)))], row);
    missing += row.missing;
    unknown += row.state == State::unknown ? 1 : 0;
    stale += row.state == State::stale ? 1 : 0;
  }
  std::string events, verdicts;
  for (const auto& [name, origin] : origins) {
    constexpr std::string_view kSample = "posthouse_path_{}{{origin=\"{}\",state=\"{}\"}} {}\n";
    if (!origin) continue;
    verdicts += fmt::format(kSample, "verdict", name, name_of(origin->state), 1);
    events += fmt::format(kSample, "events", name, "taken", origin->taken.value_or(0));
    for (const Outcome& outcome : kOutcomes)
      if (*origin.*outcome.member > 0)
        events += fmt::format(kSample, "events", name, outcome.name, *origin.*outcome.member);
  }
  const auto head = [](const MetricFamily& family) {
    return fmt::format("# HELP posthouse_{0} {1}\n# TYPE posthouse_{0} gauge\n", family.name, family.help);
  };
  const auto gauge = [&](const MetricFamily& family, uint64_t value) {
    return head(family) + fmt::format("posthouse_{} {}\n", family.name, value);
  };
  return gauge(MetricFamily{"path_missing_events",
                            "Events of all origins that the path audit misses, without resolved ones."},
               missing) +
         gauge(
             MetricFamily{"path_unknown_rows", "Pairs of origin and category for which the path audit has no answer."},
             unknown) +
         gauge(MetricFamily{"path_stale_rows", "Pairs of origin and category whose origin or relay is silent."},
               stale) +
         head(MetricFamily{"path_events",
                           "Events by origin and state: taken, and the numbers of the path audit that are not 0."}) +
         events + head(MetricFamily{"path_verdict", "1 for each origin, with the state of its worst category."}) +
         verdicts;
}

}  // namespace ph::tally

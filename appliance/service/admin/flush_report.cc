#include "service/admin/flush_report.h"

#include <fmt/format.h>

#include <boost/json.hpp>

#include "base/counted.h"
#include "codec/json/read.h"
#include "service/admin/columns.h"
#include "service/admin/json_text.h"
#include "service/admin/status.h"

namespace ph::admin {
namespace {

constexpr Column<FlushRow> kFlushRowColumns[] = {
    {"route", "string", "", PH_VALUE(row.route)},
    {"target", "string", "", PH_VALUE(row.target)},
    {"ok", "boolean", "None of these events waits for this target.", PH_VALUE(row.ok)},
    {"cause", "string", "Why events wait; empty if that is unknown.", PH_VALUE(row.cause)},
    {"queued", "integer", "Events that wait now, including later ones.", PH_VALUE(row.queued)},
    {"unread_bytes", "integer", "Bytes of source files that are not read yet.", PH_VALUE(row.unread_bytes)},
    {"dropped", "integer", "Events dropped during the flush.", PH_VALUE(row.dropped)},
    {"dead_lettered", "integer", "Events that became dead letters during the flush.", PH_VALUE(row.dead_lettered)},
};

constexpr Column<FlushReport> kFlushColumns[] = {
    {"ok", "boolean", "No event that the node had at the request waits any more.", PH_VALUE(row.cause.empty())},
    {"cause", "string", "Why the flush is incomplete; empty if it is complete.", PH_VALUE(row.cause)},
    {"data", "array", "A row for each route and target.", PH_NESTED(kFlushRowColumns, row.rows)},
};

std::string flush_line(const boost::json::object& row) {
  const bool ok = flag_field(row, "ok");
  std::string out = fmt::format("{}  route {} to {}", ok ? "ok     " : "WAITING", text_field(row, "route"),
                                text_field(row, "target"));
  std::string_view separator = ": ";
  const auto add = [&](const char* key, std::string_view noun, std::string_view state) {
    if (const uint64_t number = number_field(row, key))
      out += fmt::format("{}{} {}", std::exchange(separator, ", "), counted(number, noun), state);
  };
  if (!ok) add("queued", "event", "queued");
  if (!ok) add("unread_bytes", "byte", "of files unread");
  add("dropped", "event", "dropped");
  add("dead_lettered", "event", "moved to the dead letters");
  if (const std::string cause = text_field(row, "cause"); !cause.empty()) out += " (" + cause + ")";
  return out;
}

}  // namespace

http::RouteHelp flush_help() {
  return {.summary =
              "Sends the waiting events now, and returns when the targets have acknowledged them, or at the timeout.",
          .body = {{"timeout_seconds", "integer", "Maximum time to wait. Default: 60."},
                   {"upkeep_only", "boolean",
                    "true: only completes the work that waits for a timer. `ok` then says nothing about queued events, "
                    "and there are no rows."}},
          .response = fields_of(kFlushColumns)};
}

std::string to_json(const FlushReport& report) {
  return row_text(kFlushColumns, report);
}

std::optional<FlushRequest> flush_request(std::string_view body) {
  const auto request = parse_object(body.empty() ? "{}" : body);
  if (!request || !unknown_member(*request, {"timeout_seconds", "upkeep_only"}).empty()) return std::nullopt;
  if (request->contains("upkeep_only") && !request->at("upkeep_only").is_bool()) return std::nullopt;
  const uint64_t asked = request->contains("timeout_seconds") ? number_field(*request, "timeout_seconds")
                                                              : static_cast<uint64_t>(kFlushDefault / 1s);
  if (asked == 0 || asked > static_cast<uint64_t>(kFlushMax / 1s)) return std::nullopt;
  return FlushRequest{std::chrono::seconds(asked), flag_field(*request, "upkeep_only")};
}

Result<FlushText> flush_text(std::string_view document) {
  const auto report = parse_object(document);
  if (!report || !report->contains("ok"))
    return fail(errors::malformed, "the node has not sent the result of the flush");
  FlushText out{.ok = flag_field(*report, "ok")};
  for_each_object(*report, "data", [&](const boost::json::object& row) { out.lines.push_back(flush_line(row)); });
  out.lines.push_back(out.ok ? "flushed" : "not flushed: " + text_field(*report, "cause"));
  return out;
}

}  // namespace ph::admin

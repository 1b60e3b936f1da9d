#include "service/admin/alarms_api.h"

#include <boost/json.hpp>

#include "base/log.h"
#include "service/admin/access_api.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/incidents.h"
#include "service/admin/json_text.h"
#include "service/admin/list_page.h"
#include "service/admin/resolvable.h"

namespace ph::admin {
namespace {

constexpr Column<Alarm> kAlarmColumns[] = {
    {"code", "string", "Kind of the condition.", PH_VALUE(row.code)},
    {"severity", "warning|error|critical", "\"warning\", \"error\" or \"critical\".",
     PH_VALUE(name(severity_of(row.code)))},
    {"about", "string", "Route, upstream or directory.", PH_VALUE(row.about)},
    {"text", "string", "Cause.", PH_VALUE(row.text)},
    {"since_at", "string", "Begin.", PH_VALUE(row.since)},
    {"until_at", "string?", "End; null: the condition exists.", PH_VALUE(row.until)},
    {"name", "string", "The same as `code`.", PH_VALUE(row.code)},
    {"message", "string", "The same as `text`.", PH_VALUE(row.text)},
    {"activate_at", "string", "The same as `since_at`.", PH_VALUE(row.since)},
    {"deactivate_at", "string?", "The same as `until_at`.", PH_VALUE(row.until)},
    {"remedy", "optional string", "Steps for the operator.", PH_VALUE(remedy_of(row.code))},
    {"resolvable", "boolean", "Whether the alarm lasts until an operator resolves it.",
     PH_VALUE(is_resolvable(row.code))},
};

constexpr Column<size_t> kResolvedColumns[] = {{"resolved", "integer", "Number of alarms that ended.", PH_VALUE(row)}};

/// Returns a parameter that is "true" or "false"; nullopt: it has another value.
std::optional<bool> flag_of(const http::Query& query, std::string_view name, bool otherwise) {
  const std::string* const text = query.find(name);
  if (!text) return otherwise;
  return *text == "true" || *text == "false" ? std::optional(*text == "true") : std::nullopt;
}

void list_alarms(const http::ExchangePtr& exchange, const Alarms& alarms) {
  const auto active = flag_of(exchange->query(), "activated", true);
  const auto both = flag_of(exchange->query(), "history", false);
  if (!active || !both) return refuse_request(exchange, "activated and history are true or false");
  boost::json::array rows;
  if (*active || *both)
    for (const Alarm& a : alarms.list()) rows.push_back(row_json(kAlarmColumns, a));
  if (!*active || *both)
    for (const Alarm& a : alarms.history()) rows.push_back(row_json(kAlarmColumns, a));
  respond_rows(exchange, std::move(rows));
}

void resolve_alarms(const http::ExchangePtr& exchange, Incidents& incidents) {
  const std::string code(exchange->parameter("code"));
  if (!find_alarm_kind(code)) return refuse_request(exchange, "no alarm has the code " + code);
  const std::string* const given = exchange->query().find("about");
  const std::string about = given ? *given : std::string();
  const std::optional<size_t> ended = incidents.resolve(code, about);
  if (!ended) return refuse_request(exchange, code + " ends with its cause. " + std::string(remedy_of(code)));
  if (*ended > 0) log_info("alarm_resolved", {{"code", code}, {"about", about}});
  incidents.save([exchange, ended] { exchange->respond(200, row_text(kResolvedColumns, *ended)); });
}

}  // namespace

std::string to_json(const Alarm& alarm) {
  return json_text(row_json(kAlarmColumns, alarm));
}

std::string topic_of(const Alarm& alarm, const std::string& node) {
  return "$SYS/brokers/" + node + "/alarms/" + (alarm.until ? "deactivate" : "activate");
}

void add_alarm_routes(http::Router& router, Alarms& alarms) {
  std::vector<http::Property> row = fields_of(kAlarmColumns);
  row.push_back({"node", "optional string", "Name of the node, in the list of a whole cluster."});
  router.get(std::string(kAlarmsPath), [&alarms](const http::ExchangePtr& e) { list_alarms(e, alarms); },
             {.summary = "Lists alarms.",
              .query = rows_query({{"activated", "boolean", "false: those that ended. Default: true."},
                                   {"history", "boolean", "true: active ones and those that ended."}}),
              .response = row,
              .shape = http::Shape::page});
  router.add({"DELETE",
              std::string(kAlarmsPath),
              http::Role::administrator,
              [&alarms](const http::ExchangePtr& e) {
                alarms.forget_history();
                e->respond(204, "");
              },
              {.summary = "Forgets the alarms that ended."}});
}

void add_resolve_route(http::Router& router, Incidents& incidents, std::function<void()> changed) {
  router.add({"POST",
              "/api/v5/alarms/{code}/resolve",
              http::Role::administrator,
              [&incidents, changed = std::move(changed)](const http::ExchangePtr& e) {
                resolve_alarms(e, incidents);
                changed();
              },
              {.summary = "Ends the alarms of a past loss or damage.",
               .query = {{"about", "string", "Only the alarm with this subject."}},
               .response = fields_of(kResolvedColumns)}});
}

}  // namespace ph::admin

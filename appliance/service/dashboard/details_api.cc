#include "service/dashboard/details_api.h"

#include <algorithm>

#include "base/base64.h"
#include "base/log_history.h"
#include "service/admin/columns.h"
#include "service/admin/query_number.h"
#include "service/dashboard/json.h"

namespace ph::dashboard {
namespace {

using Queued = port::QueuedMessages::Row;

constexpr ByteView kLevels[] = {"trace", "debug", "info", "warn", "error", "critical"};
constexpr uint64_t kLogLinesDefault = 200;

constexpr admin::Column<LogLine> kLogColumns[] = {
    {"sequence", "integer", "Number of the line since the start.",
     [](const LogLine& l) { return json::value(l.sequence); }},
    {"at", "string", "Time.", [](const LogLine& l) { return json::value(rfc3339(l.at)); }},
    {"level", "string", "From \"trace\" to \"critical\".", [](const LogLine& l) { return json::value(l.level); }},
    {"event", "string", "Name of the event.", [](const LogLine& l) { return json::value(l.event); }},
    {"fields", "string", "Rest of the line, in logfmt.", [](const LogLine& l) { return json::value(l.fields); }},
};

constexpr admin::Column<Queued> kQueuedColumns[] = {
    {"topic", "string", "Topic.", [](const Queued& m) { return json::value(m.topic); }},
    {"qos", "integer", "QoS for this client.", [](const Queued& m) { return json::value(m.qos); }},
    {"retain", "boolean", "Retain flag.", [](const Queued& m) { return json::value(m.retain); }},
    {"packet_id", "integer?", "Packet id.",
     [](const Queued& m) { return m.packet_id ? json::value(m.packet_id) : json::value(); }},
    {"publish_at", "string", "Arrival at the broker.",
     [](const Queued& m) { return json::value(rfc3339(m.received)); }},
    {"payload_bytes", "integer", "Size of the payload.", [](const Queued& m) { return json::value(m.payload_bytes); }},
    {"payload", "string?", "Its first 1024 bytes in base64; null for viewers.",
     [](const Queued& m) { return json::value(security::base64_encode(m.payload)); }},
};

bool may_see_payloads(const ExchangePtr& exchange) {
  return exchange->caller().role >= Role::administrator;
}

void respond_some(const ExchangePtr& exchange, json::array rows, uint64_t count) {
  respond(exchange, {{"data", std::move(rows)}, {"meta", json::object{{"count", count}, {"hasnext", false}}}});
}

void list_log(const ExchangePtr& exchange) {
  const auto after = admin::query_number(exchange->query(), "after", 0, 0, UINT64_MAX);
  const auto limit = admin::query_number(exchange->query(), "limit", kLogLinesDefault, 1, UINT64_MAX);
  const std::string* const level = exchange->query().find("level");
  const auto* const least = level ? std::ranges::find(kLevels, ByteView(*level)) : kLevels;
  if (!after || !limit || least == std::end(kLevels))
    return refuse(exchange, 400, "BAD_REQUEST", "after and limit are numbers, and level is a log level");
  std::vector<LogLine> lines = log_history(*after);
  std::erase_if(lines, [&](const LogLine& line) {
    return std::ranges::find(kLevels, line.level) < least ||
           (line.event == "mqtt_packet_traced" && !may_see_payloads(exchange));
  });
  json::array rows;
  for (size_t i = lines.size() - std::min<size_t>(lines.size(), *limit); i < lines.size(); ++i)
    rows.push_back(admin::row_json(kLogColumns, lines[i]));
  respond_some(exchange, std::move(rows), lines.size());
}

void respond_queued(const ExchangePtr& exchange, const std::optional<port::QueuedMessages>& found) {
  if (!found) return refuse(exchange, 404, "CLIENTID_NOT_FOUND", "no session has this client id");
  json::array rows;
  for (const Queued& message : found->rows) {
    json::object row = admin::row_json(kQueuedColumns, message);
    if (!may_see_payloads(exchange)) row["payload"] = nullptr;
    rows.push_back(std::move(row));
  }
  respond_some(exchange, std::move(rows), found->count);
}

json::object machine_object(const MachineView& view) {
  json::array disks, certificates, slots, updates;
  for (const auto& [path, space] : view.disks)
    disks.push_back(json::object{{"path", path}, {"size_bytes", space.total}, {"free_bytes", space.available}});
  for (const auto& [path, end] : view.certificates)
    certificates.push_back(json::object{{"path", path}, {"expires_at", rfc3339(end)}});
  for (const MachineView::Version& v : view.slots)
    slots.push_back(json::object{{"version", v.version}, {"state", v.state}, {"running", v.running}});
  for (const MachineView::Version& v : view.updates)
    updates.push_back(json::object{{"version", v.version}, {"state", v.state}, {"changed_at", v.changed_at}});
  return {{"appliance", view.appliance},  {"version", view.version}, {"disks", disks},
          {"certificates", certificates}, {"slots", slots},          {"updates", updates}};
}

}  // namespace

void add_log_route(http::Router& router) {
  router.get("/api/v5/logs", list_log,
             {.summary = "Returns the newest of the last 1,000 lines of the log, oldest first.",
              .query = {{"after", "integer", "Only lines with a higher `sequence`."},
                        {"level", "string", "Minimum log level."},
                        {"limit", "integer", "Maximum number of lines; default: 200."}},
              .response = admin::fields_of(kLogColumns),
              .shape = http::Shape::page});
}

void add_queue_routes(http::Router& router, const std::function<port::ClientInspector*()>& inspector) {
  const auto add = [&](const std::string& name, bool in_flight, const char* summary) {
    const auto list = [inspector, in_flight](const ExchangePtr& e) {
      if (!inspector()) return respond_queued(e, std::nullopt);
      inspector()->messages(e->parameter("clientid"), in_flight, std::bind_front(respond_queued, e));
    };
    router.get("/api/v5/clients/{clientid}/" + name, list,
               {.summary = summary, .response = admin::fields_of(kQueuedColumns), .shape = http::Shape::page});
  };
  add("inflight_messages", true, "Returns the first 100 messages that a client has not acknowledged.");
  add("mqueue_messages", false, "Returns the first 100 messages that wait for a client.");
}

void add_machine_route(http::Router& router, std::function<MachineView()> view) {
  router.get("/api/v5/machine", [view = std::move(view)](const ExchangePtr& e) { respond(e, machine_object(view())); },
             {.summary = "Returns disks and certificates, and the slots and updates of an appliance.",
              .response = {{"appliance", "boolean", "Whether the node runs on the appliance image."},
                           {"version", "string", "Version of the program."},
                           {"disks", "array", "`path`, `size_bytes` and `free_bytes` of each file system in use."},
                           {"certificates", "array", "`path` and `expires_at` of each certificate in use."},
                           {"slots", "array", "`version`, `state` and `running` of both slots."},
                           {"updates", "array", "`version`, `state` and `changed_at`, newest first."}}});
}

}  // namespace ph::dashboard

#include "service/dashboard/summary.h"

#include <algorithm>
#include <span>

#include "base/coding.h"
#include "base/utf8.h"
#include "codec/link/frames.h"
#include "service/dashboard/json.h"

namespace ph::dashboard {
namespace {

constexpr size_t kSummaryAlarmsMax = 20;
constexpr size_t kAlarmTextMax = 400;
constexpr size_t kClientIdShownMax = 1024;
constexpr size_t kUsernameShownMax = 128;

constexpr double kTrafficSeconds = std::chrono::duration<double>(port::kTrafficWindow).count();

constexpr Column<port::ClientTraffic> kTopClientColumns[] = {
    {"clientid", "string", "", PH_VALUE(beginning(row.client_id, kClientIdShownMax))},
    {"username", "string?", "", PH_VALUE_IF(!row.username.empty(), beginning(row.username, kUsernameShownMax))},
    {"ip_address", "string", "", PH_VALUE(row.address)},
    {"messages_rate", "number", "", PH_VALUE(static_cast<double>(row.messages) / kTrafficSeconds)},
    {"bytes_rate", "number", "", PH_VALUE(static_cast<double>(row.bytes) / kTrafficSeconds)},
};

constexpr Column<admin::Alarm> kSummaryAlarmColumns[] = {
    {"code", "string", "", PH_VALUE(row.code)},
    {"severity", "warning|error|critical", "", PH_VALUE(admin::name(admin::severity_of(row.code)))},
    {"about", "string", "", PH_VALUE(beginning(row.about, kAlarmTextMax))},
    {"text", "string", "", PH_VALUE(beginning(row.text, kAlarmTextMax))},
    {"since_at", "string", "", PH_VALUE(row.since)},
};

struct NodeFacts {
  const admin::Status& status;
  bool appliance;
  const NodeLoad& load;

  uint64_t of_broker(ByteView key) const {
    if (!status.mqtt) return 0;
    const auto found = std::ranges::find(*status.mqtt, key, &admin::Number::key);
    return found == status.mqtt->end() ? 0 : found->value;
  }
  uint64_t letters() const {
    uint64_t out = 0;
    for (const admin::DeadLetterRow& row : status.dead_letters) out += row.letters;
    return out;
  }
  std::span<const admin::Alarm> first_alarms() const {
    return {status.alarms.data(), std::min(status.alarms.size(), kSummaryAlarmsMax)};
  }
};

constexpr Column<NodeFacts> kFactColumns[] = {
    {"site", "string", "", PH_VALUE(row.status.site)},
    {"version", "string", "", PH_VALUE(row.status.process.version)},
    {"uptime_seconds", "integer", "", PH_VALUE(row.status.process.uptime_seconds)},
    {"broker", "boolean", "", PH_VALUE(row.status.mqtt.has_value())},
    {"receiver", "boolean", "", PH_VALUE(row.status.receiver || row.status.files || !row.status.inputs.empty())},
    {"routes", "integer", "", PH_VALUE(row.status.routes.size())},
    {"connections", "integer", "", PH_VALUE(row.of_broker("clients"))},
    {"sessions", "integer", "", PH_VALUE(row.of_broker("sessions"))},
    {"subscriptions", "integer", "", PH_VALUE(row.of_broker("subscriptions"))},
    {"dead_letters", "integer", "", PH_VALUE(row.letters())},
    {"alarms_count", "integer", "", PH_VALUE(row.status.alarms.size())},
    {"alarms", "array", "", PH_NESTED(kSummaryAlarmColumns, row.first_alarms())},
    {"appliance", "boolean", "", PH_VALUE(row.appliance)},
    {"events_rate", "number", "Of all inputs, over the last minute.", PH_VALUE(row.load.events_rate)},
    {"waiting_bytes", "integer", "", PH_VALUE(row.load.waiting_bytes)},
    {"gateways_waiting_bytes", "integer", "", PH_VALUE(row.load.gateways_waiting_bytes)},
    {"events_in_rate", "number", "", PH_VALUE(row.load.events_in_rate)},
    {"messages_in_rate", "number", "", PH_VALUE(row.load.messages_in_rate)},
    {"messages_out_rate", "number", "", PH_VALUE(row.load.messages_out_rate)},
    {"bytes_in_rate", "number", "", PH_VALUE(row.load.bytes_in_rate)},
    {"bytes_out_rate", "number", "", PH_VALUE(row.load.bytes_out_rate)},
};

}  // namespace

json::object node_facts(const admin::Status& status, bool appliance, const NodeLoad& load) {
  return row_json(kFactColumns, {status, appliance, load});
}

std::vector<http::Property> node_fact_fields() {
  return fields_of(kFactColumns);
}

std::vector<http::Property> top_client_fields() {
  return fields_of(kTopClientColumns);
}

std::string encode_summary(json::object facts, const std::vector<port::ClientTraffic>& clients,
                           const std::vector<link::Report>& reports) {
  json::value rows = nested_json(kTopClientColumns, clients);
  std::string out;
  put_sized(out, admin::json_text(json::object{{"facts", std::move(facts)}, {"clients", std::move(rows)}}));
  for (const link::Report& report : reports)
    if (out.size() < kSummaryMax) out += link::encode(report).head;
  return out;
}

std::optional<Summary> decode_summary(ByteView bytes) {
  Reader in(bytes);
  json::object document = parse_object_or_empty(in.sized(kSummaryMax));
  if (!document["facts"].is_object()) return std::nullopt;
  Summary out;
  out.facts = std::move(document["facts"].get_object());
  for_each_object(document, "clients", [&](const json::object& row) { out.clients.push_back(row); });
  for (ByteView rest = in.rest(); !rest.empty();) {
    auto decoded = link::decode(rest);
    if (!decoded || decoded->consumed == 0) return std::nullopt;
    rest.remove_prefix(decoded->consumed);
    if (auto* report = std::get_if<link::Report>(std::get_if<link::Frame>(&decoded->frame)))
      out.reports.push_back(std::move(*report));
  }
  return out;
}

}  // namespace ph::dashboard

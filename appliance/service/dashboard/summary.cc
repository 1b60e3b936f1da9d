#include "service/dashboard/summary.h"

#include <algorithm>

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

json::object client_row(const port::ClientTraffic& client) {
  constexpr double kSeconds = std::chrono::duration<double>(port::kTrafficWindow).count();
  return {{"clientid", beginning(client.client_id, kClientIdShownMax)},
          {"username",
           client.username.empty() ? json::value() : json::value(beginning(client.username, kUsernameShownMax))},
          {"ip_address", client.address},
          {"messages_rate", static_cast<double>(client.messages) / kSeconds},
          {"bytes_rate", static_cast<double>(client.bytes) / kSeconds}};
}

}  // namespace

json::object node_facts(const admin::Status& status) {
  const auto of_broker = [&](ByteView key) -> uint64_t {
    if (!status.mqtt) return 0;
    const auto found = std::ranges::find(*status.mqtt, key, &admin::Number::key);
    return found == status.mqtt->end() ? 0 : found->value;
  };
  uint64_t letters = 0;
  for (const admin::DeadLetterRow& row : status.dead_letters) letters += row.letters;
  json::array alarms;
  for (const admin::Alarm& a : status.alarms)
    if (alarms.size() < kSummaryAlarmsMax)
      alarms.push_back(json::object{{"code", a.code},
                                    {"severity", admin::name(admin::severity_of(a.code))},
                                    {"about", beginning(a.about, kAlarmTextMax)},
                                    {"text", beginning(a.text, kAlarmTextMax)},
                                    {"since_at", rfc3339(a.since)}});
  return {{"site", status.site},
          {"version", status.version},
          {"uptime_seconds", status.uptime_seconds},
          {"broker", status.mqtt.has_value()},
          {"receiver", status.receiver || status.files || !status.inputs.empty()},
          {"routes", status.routes.size()},
          {"connections", of_broker("clients")},
          {"sessions", of_broker("sessions")},
          {"subscriptions", of_broker("subscriptions")},
          {"dead_letters", letters},
          {"alarms_count", status.alarms.size()},
          {"alarms", std::move(alarms)}};
}

std::string encode_summary(json::object facts, const std::vector<port::ClientTraffic>& clients,
                           const std::vector<link::Report>& reports) {
  json::array rows;
  for (const port::ClientTraffic& client : clients) rows.push_back(client_row(client));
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

#include "service/admin/trace_api.h"

#include <boost/json.hpp>

#include "base/counted.h"
#include "base/json_text.h"
#include "base/log.h"
#include "base/printable.h"
#include "codec/json/read.h"
#include "core/security/address.h"
#include "service/admin/access_api.h"
#include "service/admin/json_text.h"
#include "service/admin/query_number.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

/// Returns "topic=a/b qos=1" for the log, which must not contain payloads.
std::string fields_text(const std::vector<std::pair<std::string, std::string>>& fields) {
  std::string out;
  for (const auto& [key, value] : fields)
    if (key != "payload") out += (out.empty() ? "" : " ") + key + "=" + value;
  return out;
}

}  // namespace

void TraceApi::add_routes(http::Router& router) {
  router.add({"POST",
              std::string(kTracePath),
              http::Role::administrator,
              [this](const http::ExchangePtr& e) { begin(e); },
              {.summary = "Sends the MQTT packets of clients as JSON lines, until the time is up or the caller leaves.",
               .query = {{"clientid", "string", "Client id."},
                         {"ip_address", "string", "Address or network of the clients."},
                         {"seconds", "integer", "Duration. Default: 300."},
                         {"payload_max", "integer", "Bytes of each payload to show. Default: 0."},
                         {"log", "boolean", "Writes the packets to the log of the node as well, without payloads."}},
               .shape = http::Shape::text,
               .media = "application/x-ndjson"}});
}

void TraceApi::begin(const http::ExchangePtr& exchange) {
  const auto refuse = [&](int status, std::string_view code, std::string_view reason) {
    exchange->respond(http::error_response(status, code, reason));
  };
  const http::Query& query = exchange->query();
  port::TraceChoice choice;
  if (const std::string* id = query.find("clientid")) choice.client_id = *id;
  if (const std::string* address = query.find("ip_address")) choice.address = *address;
  if (!choice.client_id && !choice.address) return refuse(400, "BAD_REQUEST", "clientid or ip_address is needed");
  if (choice.address && !security::parse_network(*choice.address))
    return refuse(400, "BAD_REQUEST", "ip_address is no address or network");
  const auto seconds = query_number(query, "seconds", kDefault / 1s, 1, kMax / 1s);
  const auto payload = query_number(query, "payload_max", 0, 0, kPayloadMax);
  if (!seconds || !payload) return refuse(400, "BAD_REQUEST", "seconds is up to 86400, payload_max up to 1024");
  choice.payload_max = *payload;
  port::PacketTracer* const tracer = tracer_();
  if (!tracer) return refuse(404, "NOT_FOUND", "this node has no MQTT listener");
  std::erase_if(live_, [](const auto& live) { return !live.second.stream->connected(); });
  if (live_.size() >= kTracesMax) return refuse(429, "TOO_MANY_REQUESTS", "8 traces are active");

  const uint64_t id = ++last_;
  Live& live = live_[id];
  const std::string* log = query.find("log");
  live.log = log && *log == "true";
  live.stream = std::make_unique<http::LineStream>(loop_, exchange, std::chrono::seconds(*seconds),
                                                   [this, id] { live_.erase(id); });
  // The tracer calls nothing after the handle in `live` is destroyed, except for `begun`.
  live.trace = tracer->trace(
      choice,
      [this, id](size_t clients) {
        const auto found = live_.find(id);
        if (found != live_.end()) found->second.stream->send(json_text(json::object{{"connected", clients}}));
      },
      [&live](const port::TracedPacket& packet) { show(live, packet); });
}

void TraceApi::show(Live& live, const port::TracedPacket& packet) {
  if (live.log)
    log_info("mqtt_packet_traced", {{"client_id", packet.client_id},
                                    {"address", packet.address},
                                    {"from", packet.from_client ? "client" : "broker"},
                                    {"packet", packet.packet},
                                    {"fields", fields_text(packet.fields)}});
  live.skipped += packet.skipped;
  json::array fields;
  for (const auto& [key, value] : packet.fields) fields.push_back(json::array{key, value});
  const json::object line{{"at", to_rfc3339(packet.at)}, {"clientid", packet.client_id},
                          {"address", packet.address},   {"from", packet.from_client ? "client" : "broker"},
                          {"packet", packet.packet},     {"fields", std::move(fields)},
                          {"skipped", live.skipped}};
  if (live.stream->send(json_text(line)))
    live.skipped = 0;
  else
    ++live.skipped;
}

std::string trace_text(std::string_view line) {
  const json::value parsed = parse_json(line);
  if (!parsed.is_object()) return {};
  const json::object& from = parsed.get_object();
  const std::string packet = text_field(from, "packet");
  if (packet.empty()) return {};
  std::string out;
  if (const uint64_t skipped = number_field(from, "skipped")) out = counted(skipped, "packet") + " skipped\n";
  out += text_field(from, "at") + " " + printable(text_field(from, "clientid")) +
         (text_field(from, "from") == "client" ? " > " : " < ") + packet;
  const json::value* fields = from.if_contains("fields");
  if (!fields || !fields->is_array()) return out;
  for (const json::value& field : fields->get_array())
    if (field.is_array() && field.get_array().size() == 2 && field.get_array()[0].is_string() &&
        field.get_array()[1].is_string())
      out.append(" ")
          .append(field.get_array()[0].get_string())
          .append("=")
          .append(printable(std::string_view(field.get_array()[1].get_string())));
  return out;
}

}  // namespace ph::admin

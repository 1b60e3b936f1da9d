#include "service/broker/client_events.h"

#include <utility>

#include "base/json_text.h"
#include "base/utf8.h"
#include "service/broker/publish_results.h"

namespace ph::broker {
namespace {

constexpr size_t kIdInTopicMax = 16'384;  // with its escapes, it still fits into a topic
constexpr size_t kInRoutesMax = 10'000;   // beyond: QoS 0, for which a route with ack = "far" keeps nothing in memory

void add_text(std::string& json, ByteView name, ByteView value) {
  json.append(json.empty() ? "{\"" : ",\"").append(name).append("\":");
  append_json_string(json, value);
}

void add_value(std::string& json, ByteView name, ByteView value) {
  json.append(",\"").append(name).append("\":").append(value);
}

std::string milliseconds_of(WallTime time) {
  return std::to_string(time.time_since_epoch() / 1ms);
}

/// Returns the beginning of a payload, with the members that both messages have.
std::string common_members(const ClientConnection& connection, WallTime connected_at, WallTime now) {
  const auto address = security::address_of_peer(connection.peer().address);
  const ByteView username = username_of(connection).empty() ? connection.visit.username : username_of(connection);
  std::string json;
  add_text(json, "clientid", connection.client->session->client_id());
  add_text(json, "username", username.empty() ? ByteView("undefined") : username);
  if (!connection.mountpoint.empty()) add_text(json, "mountpoint", connection.mountpoint);
  add_text(json, "ipaddress", address ? address->to_string() : connection.peer().address);
  add_value(json, "sockport", std::to_string(connection.listener->endpoint.port));
  add_text(json, "protocol", "mqtt");
  add_text(json, "proto_name", connection.version() == mqtt::Version::v31 ? "MQIsdp" : "MQTT");
  add_value(json, "proto_ver", std::to_string(static_cast<int>(connection.version())));
  add_value(json, "connected_at", milliseconds_of(connected_at));
  add_value(json, "ts", milliseconds_of(now));
  return json;
}

/// Returns EMQX's word for an end if it has one, and else the reason of the log line.
ByteView reason_of(const Visit& visit, const session::ChannelEnd& end) {
  if (end.by == session::ChannelEnd::By::client) return "normal";
  if (end.by == session::ChannelEnd::By::network && !visit.ended_for) return "tcp_closed";
  if (visit.ended_for == Cause::newly_banned) return "banned";
  switch (end.reason) {
    case mqtt::ReasonCode::keep_alive_timeout:
      return "keepalive_timeout";
    case mqtt::ReasonCode::session_taken_over:
      return visit.discarded ? "discarded" : "takenover";
    case mqtt::ReasonCode::administrative_action:
      return "kicked";
    case mqtt::ReasonCode::not_authorized:
      return "not_authorized";
    default:
      return visit.ended_for ? kind_of(*visit.ended_for).reason : mqtt::name(end.reason);
  }
}

}  // namespace

/// Does not use Router::has_subscriber(), which collects all receivers.
bool ClientEvents::has_audience(const ClientConnection& connection, ByteView change) {
  const ByteView id = beginning(connection.client->session->client_id(), kIdInTopicMax);
  topic_.assign("$SYS/brokers/").append(context_.options.node_name).append("/clients/");
  topic_.append(topics::fill_client("%c/", id, {})).append(change);
  if (context_.tap && context_.tap->matches(topic_)) return true;
  if (context_.hub && context_.hub->state.filters.find(topic_).any) return true;
  bool here = false;
  const auto others = routes_.match(topic_, true, [&here](const auto& node) { here = here || !node.empty(); });
  return here || others.subscribed != 0;
}

ClientEvents::Event ClientEvents::make_event(std::string members) const {
  members += '}';
  auto event = std::make_shared<session::Message>();
  event->topic = topic_;
  event->payload = Slice(std::move(members));
  return event;
}

void ClientEvents::connected(ClientConnection& connection, bool clean_start) {
  if (connection.listener->for_gateways) return;  // a link has its own state topic
  const WallTime now = context_.loop.wall_now();
  connection.visit.connected_at = now;
  if (connection.local_user && context_.options.security.on_visit)
    context_.options.security.on_visit(username_of(connection), {});
  if (!has_audience(connection, "connected")) return;
  std::string json = common_members(connection, now, now);
  add_value(json, "connack", "0");
  add_value(json, "keepalive", std::to_string(connection.keep_alive()));
  add_value(json, "clean_start", clean_start ? "true" : "false");
  add_value(json, "expiry_interval", std::to_string(connection.client->session->expiry()));
  waiting_[connection.id()] = make_event(std::move(json));
  // After a takeover, the "disconnected" of the old connection may still be on its way from another worker.
  context_.loop.post([this, id = connection.id()] { context_.mail.when_handled([this, id] { release(id); }); });
}

void ClientEvents::release(uint64_t connection) {
  if (const auto node = waiting_.extract(connection)) publish(node.mapped());
}

ClientEvents::Event ClientEvents::disconnected(ClientConnection& connection, const session::ChannelEnd& end) {
  const std::optional<WallTime> connected_at = std::exchange(connection.visit.connected_at, std::nullopt);
  if (!connected_at) return nullptr;
  release(connection.id());
  if (connection.local_user && context_.options.security.on_visit)
    context_.options.security.on_visit(username_of(connection), reason_of(connection.visit, end));
  if (!has_audience(connection, "disconnected")) return nullptr;
  const WallTime now = context_.loop.wall_now();
  std::string json = common_members(connection, *connected_at, now);
  add_value(json, "disconnected_at", milliseconds_of(now));
  add_text(json, "reason", reason_of(connection.visit, end));
  return make_event(std::move(json));
}

/// There is no publisher to refuse or to pause, so a message that would have to wait for room gets QoS 0.
void ClientEvents::publish(const Event& event) {
  if (!event) return;
  const bool lacks_room = context_.overloaded || in_routes_ >= kInRoutesMax ||
                          (context_.durable && context_.budgets.disk().free() == 0) ||
                          (context_.hub && (context_.hub->full() || context_.hub->state.refuses(event->topic)));
  event->qos = lacks_room ? 0 : 1;
  event->received = context_.loop.now();
  if (context_.durable) event->number = context_.durable->next();
  router_.route(event, nullptr);
  if (!context_.tap || !context_.tap->matches(event->topic)) return;
  ++in_routes_;
  context_.tap->take(event_of(*event, event->received), {}, [this](const Result<>& stored) {
    context_.loop.post([this, failed = !stored] {
      --in_routes_;
      if (failed) context_.counters.dropped_tap_failed.add();
    });
  });
}

}  // namespace ph::broker

#include "service/broker/publish_results.h"

#include <algorithm>

#include "service/broker/client_connection.h"

namespace ph::broker {

void PublishResults::finish(const std::string& key, const PublishResult& result) {
  if (!finish_here(key, result)) context_.mail.send_to_others(PublishResultMoved{key, result});
  if (result.tapped) context_.durable->tapped(result.uid);
}

/// Returns whether this worker has the session.
bool PublishResults::finish_here(const std::string& key, const PublishResult& result) {
  Client* const client = context_.find_client(key);
  if (client && client->arriving) client->publish_results.push_back(result);
  if (!client || client->uid != result.uid) return false;
  if (!client->session->taken(result.packet_id, result.qos, result.accepted)) return true;
  if (result.accepted && result.number) context_.durable->routed(result.uid, result.packet_id, result.number);
  // The remote nodes for which the message has waited have it.
  if (result.accepted && result.tapped) context_.durable->erase(session::keys::far(result.uid, result.packet_id));
  if (!client->connection) return true;
  if (const auto& pace = client->connection->unseen.pace; pace && result.qos == 1)
    pace->on_acknowledged(context_.loop.now());
  if (!result.accepted) client->connection->visit.report(Cause::route_refused);
  client->connection->channel().answer(result.packet_id, result.qos,
                                       result.accepted ? mqtt::ReasonCode::success : mqtt::ReasonCode::quota_exceeded);
  return true;
}

port::Message event_of(const session::Message& message, Instant now) {
  port::Message out;
  out.topic = message.topic;
  out.payload = message.payload;
  out.qos = message.qos;
  out.retain = message.retain;
  out.expiry_seconds_plus_one = message.expiry ? uint64_t{*message.expiry} + 1 : 0;
  out.properties = message.properties;
  out.stamp = message.stamp;
  out.age = std::max(now - message.received, Duration());
  out.age_exact = message.age_exact;
  return out;
}

}  // namespace ph::broker

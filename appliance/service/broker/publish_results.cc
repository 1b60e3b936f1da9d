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
  if (result.accepted && result.tapped) context_.durable->far_reached(result.uid, result.packet_id);
  if (client->connection)
    client->connection->channel().answer(
        result.packet_id, result.qos, result.accepted ? mqtt::ReasonCode::success : mqtt::ReasonCode::quota_exceeded);
  return true;
}

port::Message event_of(const session::Message& message) {
  port::Message out;
  out.topic = message.topic;
  out.payload = message.payload;
  out.qos = message.qos;
  out.retain = message.retain;
  out.expiry_seconds_plus_one = message.expiry ? uint64_t{*message.expiry} + 1 : 0;
  out.properties = message.properties;
  return out;
}

std::shared_ptr<session::Message> message_of(port::Message from) {
  auto out = std::make_shared<session::Message>();
  out->topic = std::move(from.topic);
  out->payload = std::move(from.payload);
  out->properties = std::move(from.properties);
  out->qos = from.qos;
  out->retain = from.retain;
  if (from.expiry_seconds_plus_one)
    out->expiry = static_cast<uint32_t>(std::min<uint64_t>(from.expiry_seconds_plus_one - 1, UINT32_MAX));
  return out;
}

}  // namespace ph::broker

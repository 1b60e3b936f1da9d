#include "service/broker/packet_log.h"

#include <string_view>

#include "base/utf8.h"
#include "codec/mqtt/description.h"
#include "service/broker/client_connection.h"

namespace ph::broker {
namespace {

/// Explains a reason code, with the setting that can be its cause.
std::string_view explanation_of(mqtt::ReasonCode reason) {
  switch (reason) {
    case mqtt::ReasonCode::malformed_packet:
      return "the packet cannot be decoded";
    case mqtt::ReasonCode::packet_too_large:
      return "the packet exceeds broker.packet_max";
    case mqtt::ReasonCode::unsupported_protocol_version:
      return "the protocol is not MQTT 3.1, 3.1.1 or 5";
    case mqtt::ReasonCode::client_identifier_not_valid:
      return "the id exceeds broker.client_id_max, or is empty where MQTT 3 needs one";
    case mqtt::ReasonCode::bad_authentication_method:
      return "the authentication method is not enabled, or has changed";
    case mqtt::ReasonCode::topic_name_invalid:
      return "the topic is empty, has a wildcard, is a bad $delayed/ topic, or exceeds broker.topic_levels_max";
    case mqtt::ReasonCode::topic_filter_invalid:
      return "a topic filter is not valid";
    case mqtt::ReasonCode::topic_alias_invalid:
      return "the topic alias is 0, or exceeds broker.topic_alias_max";
    case mqtt::ReasonCode::quota_exceeded:
      return "the topics of its aliases take too much memory";
    case mqtt::ReasonCode::receive_maximum_exceeded:
      return "too many of its messages with QoS 2 await PUBREL; see broker.awaiting_rel_max";
    case mqtt::ReasonCode::qos_not_supported:
      return "the QoS exceeds broker.qos_max";
    case mqtt::ReasonCode::retain_not_supported:
      return "the message is retained, and broker.retain_available is false";
    case mqtt::ReasonCode::payload_format_invalid:
      return "the payload is marked as UTF-8, but is not; see broker.payload_format_check";
    default:
      return "the packet breaks a rule of MQTT";
  }
}

/// Writes the line. `frame` has the type 0 and the size 0 where these are unknown.
void log_refusal(ClientConnection& connection, const mqtt::Frame& frame, std::string_view reason,
                 std::string_view detail) {
  std::string& id = connection.visit.client_id;
  if (!connection.client && id.empty()) id = beginning(mqtt::claimed_client_id(frame), kLoggedTextMax);
  connection.visit.report(Cause::bad_packet,
                          {{"packet", frame.type == mqtt::PacketType{} ? "unknown" : mqtt::name(frame.type)},
                           {"bytes", frame.size == 0 ? "unknown" : std::to_string(frame.size)},
                           {"reason", reason},
                           {"detail", detail}});
}

}  // namespace

void log_bad_packet(ClientConnection& connection, const session::BadPacket& packet) {
  log_refusal(connection, packet.frame, mqtt::name(packet.reason),
              packet.detail.empty() ? explanation_of(packet.reason) : packet.detail);
}

void log_socket_end(ClientConnection& connection, const Error& why) {
  namespace net = port::net_errors;
  if (why.code == net::closed || why.code == net::reset || why.code == net::closed_here) return;
  const Cause cause = why.code == net::stalled ? Cause::not_reading : Cause::transport_failed;
  connection.visit.ended_for = cause;
  if (why.code == net::websocket) return log_refusal(connection, {}, "bad_websocket_frame", why.detail);
  if (why.code == net::too_long)
    return log_refusal(connection, {}, mqtt::name(mqtt::ReasonCode::packet_too_large), why.detail);
  connection.visit.report(cause, {{"error", why.to_string()}});
}

}  // namespace ph::broker

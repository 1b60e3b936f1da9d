#include "codec/mqtt/description.h"

#include "base/printable.h"
#include "codec/mqtt/cursor.h"

namespace ph::mqtt {
namespace {

/// Adds the fields of a packet. Optional ones are left out if they have their usual value.
class FieldList {
 public:
  explicit FieldList(Description& to) : to_(to) {}

  void add(const char* key, std::string value) { to_.fields.emplace_back(key, std::move(value)); }
  void add(const char* key, ByteView value) { add(key, std::string(value)); }
  void add(const char* key, size_t value) { add(key, std::to_string(value)); }
  void add(const char* key, ReasonCode value) { add(key, name(value)); }
  void flag(const char* key, bool value) {
    if (value) add(key, std::string("true"));
  }
  template <class T>
  void given(const char* key, const std::optional<T>& value) {
    if (!value) return;
    if constexpr (std::is_same_v<T, ByteView>)
      add(key, *value);
    else
      add(key, static_cast<size_t>(*value));
  }
  void reasons(const std::vector<ReasonCode>& all) {
    std::string out;
    for (const ReasonCode code : all) out += (out.empty() ? "" : ",") + std::string(name(code));
    add("reasons", std::move(out));
  }

 private:
  Description& to_;
};

struct PayloadPart {
  size_t missing = 0;  // bytes of the payload that are not available
  size_t shown_max = 0;
};

void add_fields(const Connect& p, PayloadPart, FieldList& out) {
  out.add("version", static_cast<size_t>(p.version));
  out.add("client_id", p.client_id);
  out.given("username", p.username);
  if (p.password) out.add("password_bytes", p.password->size());
  out.add("clean_start", std::string(p.clean_start ? "true" : "false"));
  out.add("keep_alive", size_t{p.keep_alive});
  out.flag("bridge", p.bridge);
  out.given("session_expiry", p.properties.session_expiry);
  out.given("receive_maximum", p.properties.receive_maximum);
  out.given("maximum_packet_size", p.properties.maximum_packet_size);
  out.given("authentication_method", p.properties.authentication_method);
  if (!p.will) return;
  out.add("will_topic", p.will->topic);
  out.add("will_qos", size_t{p.will->qos});
  out.flag("will_retain", p.will->retain);
  out.add("will_bytes", p.will->payload.size());
}

void add_fields(const Connack& p, PayloadPart, FieldList& out) {
  out.add("reason", p.reason);
  out.flag("session_present", p.session_present);
  out.given("assigned_client_id", p.properties.assigned_client_id);
  out.given("session_expiry", p.properties.session_expiry);
  out.given("server_keep_alive", p.properties.server_keep_alive);
}

void add_fields(const Publish& p, PayloadPart part, FieldList& out) {
  out.add("topic", p.topic);
  out.given("topic_alias", p.properties.topic_alias);
  out.add("qos", size_t{p.qos});
  if (p.qos > 0) out.add("packet_id", size_t{p.packet_id});
  out.flag("dup", p.dup);
  out.flag("retain", p.retain);
  out.given("message_expiry", p.properties.message_expiry);
  out.given("response_topic", p.properties.response_topic);
  const size_t size = p.payload.size() + part.missing;
  out.add("payload_bytes", size);
  if (part.shown_max > 0 && size > 0) out.add("payload", printable(p.payload.substr(0, part.shown_max)));
}

void add_fields(const Ack& p, PayloadPart, FieldList& out) {
  out.add("packet_id", size_t{p.packet_id});
  if (p.reason != ReasonCode::success) out.add("reason", p.reason);
}

void add_fields(const Subscribe& p, PayloadPart, FieldList& out) {
  out.add("packet_id", size_t{p.packet_id});
  for (const Filter& f : p.filters) {
    std::string text = std::string(f.filter) + " qos=" + std::to_string(f.qos);
    if (f.no_local) text += " no_local";
    out.add("filter", std::move(text));
  }
}

void add_fields(const Suback& p, PayloadPart, FieldList& out) {
  out.add("packet_id", size_t{p.packet_id});
  out.reasons(p.reasons);
}

void add_fields(const Unsubscribe& p, PayloadPart, FieldList& out) {
  out.add("packet_id", size_t{p.packet_id});
  for (const ByteView filter : p.filters) out.add("filter", filter);
}

void add_fields(const Unsuback& p, PayloadPart, FieldList& out) {
  out.add("packet_id", size_t{p.packet_id});
  if (!p.reasons.empty()) out.reasons(p.reasons);
}

void add_fields(const Pingreq&, PayloadPart, FieldList&) {}
void add_fields(const Pingresp&, PayloadPart, FieldList&) {}

void add_fields(const Disconnect& p, PayloadPart, FieldList& out) {
  out.add("reason", p.reason);
}

void add_fields(const Auth& p, PayloadPart, FieldList& out) {
  out.add("reason", p.reason);
  out.given("authentication_method", p.properties.authentication_method);
}

}  // namespace

std::optional<PartialFrame> partial_frame(ByteView bytes) {
  if (bytes.empty()) return std::nullopt;
  const auto first = static_cast<uint8_t>(bytes[0]);
  size_t remaining = 0;
  for (size_t i = 1; i < bytes.size() && i <= 4; ++i) {
    const auto byte = static_cast<uint8_t>(bytes[i]);
    remaining |= size_t{byte & 0x7Fu} << (7 * (i - 1));
    if ((byte & 0x80) != 0) continue;
    const ByteView body = bytes.substr(i + 1, remaining);
    const Frame frame{static_cast<PacketType>(first >> 4), static_cast<uint8_t>(first & 15), body, i + 1 + remaining};
    return PartialFrame{frame, remaining - body.size()};
  }
  return std::nullopt;
}

ByteView claimed_client_id(const Frame& frame) {
  if (frame.type != PacketType::connect) return {};
  Cursor cursor(frame.body);
  cursor.binary();  // protocol name
  const uint8_t level = cursor.u8();
  cursor.take(3);                                // flags and keep-alive
  if (level == 5) cursor.take(cursor.varint());  // properties
  return cursor.binary();
}

Description describe(const PartialFrame& packet, Version version, size_t payload_max) {
  Description out{std::string(name(packet.frame.type)), {}};
  FieldList fields(out);
  const auto decoded = decode(packet.frame, version);
  if (!decoded) {
    fields.add("fault", decoded.error());
    fields.add("packet_bytes", packet.frame.size);
    return out;
  }
  std::visit([&](const auto& p) { add_fields(p, {packet.missing, payload_max}, fields); }, *decoded);
  return out;
}

Description describe(const Connect& connect) {
  Description out{std::string(name(PacketType::connect)), {}};
  FieldList fields(out);
  add_fields(connect, {}, fields);
  return out;
}

}  // namespace ph::mqtt

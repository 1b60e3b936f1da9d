// Packets of MQTT 3.1, 3.1.1 and 5.0, and their encoding.
//
// Decoding is incremental and copies no data: next_frame() finds a complete packet at the front of the read buffer,
// decode() returns a struct with views into this buffer. A failure is the reason code that the specification requires.
// Encoding appends to a string. For messages with large payloads or many receivers, encode_publish_head() encodes only
// the part before the payload, which is then sent by reference.
//
// Frame: byte 0 = type << 4 | flags; remaining length, variable byte integer of at most 4 bytes; then that many bytes.
#pragma once

#include <array>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "codec/mqtt/properties.h"
#include "codec/mqtt/reason.h"

namespace ph::mqtt {

struct Will {
  ByteView topic;
  ByteView payload;
  uint8_t qos = 0;
  bool retain = false;
  Properties properties;
};

/// Section 3.1. Packets after CONNECT are decoded with its version.
struct Connect {
  Version version = Version::v5;
  bool bridge =
      false;  // 3.1 and 3.1.1: bit 7 of the protocol level, an extension with which other brokers' bridges connect
  bool clean_start = true;
  uint16_t keep_alive = 0;  // seconds; 0: none
  ByteView client_id;
  std::optional<Will> will;
  std::optional<ByteView> username;
  std::optional<ByteView> password;
  Properties properties;
};

struct Connack {
  bool session_present = false;
  ReasonCode reason = ReasonCode::success;
  Properties properties;
};

struct Publish {
  ByteView topic;  // empty: use the topic alias
  ByteView payload;
  uint16_t packet_id = 0;  // 0 for QoS 0
  uint8_t qos = 0;
  bool retain = false;
  bool dup = false;
  Properties properties;
};

/// PUBACK, PUBREC, PUBREL or PUBCOMP.
struct Ack {
  PacketType type = PacketType::puback;
  uint16_t packet_id = 0;
  ReasonCode reason = ReasonCode::success;
  Properties properties;
};

struct Filter {
  ByteView filter;
  uint8_t qos = 0;
  bool no_local = false;
  bool retain_as_published = false;
  uint8_t retain_handling = 0;
};

struct Subscribe {
  uint16_t packet_id = 0;
  std::vector<Filter> filters;
  Properties properties;
};

struct Suback {
  uint16_t packet_id = 0;
  std::vector<ReasonCode> reasons;
  Properties properties;
};

struct Unsubscribe {
  uint16_t packet_id = 0;
  std::vector<ByteView> filters;
  Properties properties;
};

struct Unsuback {
  uint16_t packet_id = 0;
  std::vector<ReasonCode> reasons;  // not sent in version 3.x
  Properties properties;
};

struct Pingreq {};
struct Pingresp {};

struct Disconnect {
  ReasonCode reason = ReasonCode::success;
  Properties properties;
};

struct Auth {
  ReasonCode reason = ReasonCode::success;
  Properties properties;
};

using Packet = std::variant<Connect, Connack, Publish, Ack, Subscribe, Suback, Unsubscribe, Unsuback, Pingreq, Pingresp,
                            Disconnect, Auth>;

/// A complete packet at the front of a buffer.
struct Frame {
  PacketType type{};
  uint8_t flags = 0;
  ByteView body;
  size_t size = 0;  // of the whole packet
};

struct Framed {
  std::optional<Frame> frame;  // nullopt: incomplete
  size_t wanted = 0;           // if incomplete: total bytes needed
};

/// Looks for a packet at the front of `bytes`. Errors, as soon as the header shows them: malformed_packet for packet
/// type 0 and a remaining length of more than four bytes; packet_too_large above `packet_max` (total bytes).
std::expected<Framed, ReasonCode> next_frame(ByteView bytes, size_t packet_max);

/// Decodes a frame. `version` is the version of the connection's CONNECT; it is ignored for CONNECT itself. Does not
/// check directions: the channel refuses a SUBACK from a client. Errors: malformed_packet, protocol_error,
/// unsupported_protocol_version, topic_name_invalid, topic_filter_invalid, topic_alias_invalid.
std::expected<Packet, ReasonCode> decode(const Frame& frame, Version version);

/// Like decode(), without the variant, for the most frequent packets. frame.type must fit.
std::expected<Publish, ReasonCode> decode_publish(const Frame& frame, Version version);
std::expected<Ack, ReasonCode> decode_ack(const Frame& frame, Version version);
/// Returns the packet id of an acknowledgement in the form of short_ack(). Other forms need decode_ack().
std::optional<uint16_t> decode_short_ack(const Frame& frame);

/// Returns the protocol level of a CONNECT, also an unsupported one; nullopt if the packet cannot be read.
std::optional<uint8_t> claimed_level(const Frame& connect);

// Encoding. The caller keeps strings within 65,535 bytes and packets within 256 MiB.
void encode(const Connect&, std::string& out);
void encode(const Connack&, Version, std::string& out);
void encode(const Publish&, Version, std::string& out);
void encode(const Ack&, Version, std::string& out);
/// Returns a PUBACK, PUBREC, PUBREL or PUBCOMP with reason success and without properties, which is the same in all
/// versions.
std::array<char, 4> short_ack(PacketType type, uint16_t packet_id);
void encode(const Subscribe&, Version, std::string& out);
void encode(const Suback&, Version, std::string& out);
void encode(const Unsubscribe&, Version, std::string& out);
void encode(const Unsuback&, Version, std::string& out);
void encode(const Pingreq&, Version, std::string& out);
void encode(const Pingresp&, Version, std::string& out);
void encode(const Disconnect&, Version, std::string& out);
void encode(const Auth&, Version, std::string& out);
void encode(const Packet&, Version, std::string& out);

/// The part of a PUBLISH before its payload, with encoded properties.
struct PublishHead {
  ByteView topic;
  uint16_t topic_alias = 0;  // 0: none. If the client has the alias, `topic` is empty. Not sent to 3.x
  uint16_t packet_id = 0;
  uint8_t qos = 0;
  bool retain = false;
  bool dup = false;
  std::optional<uint32_t> message_expiry;
  const uint32_t* subscription_ids = nullptr;
  size_t subscription_ids_count = 0;
  ByteView properties;  // result of forwarded(), without length; not sent to 3.x
  size_t payload_size = 0;
};
void encode_publish_head(const PublishHead& head, Version version, std::string& out);
/// Returns the size of the whole packet, including the payload.
size_t publish_size(const PublishHead& head, Version version);

}  // namespace ph::mqtt

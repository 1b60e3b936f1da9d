// Packets between two nodes. Each packet ends with two fixed u32: the numbers
// that its sender and its receiver have given to a link between two shards. The bytes before them are a packet of that
// link (packets.h) or, if both numbers are 0, a NodePacket.
#pragma once

#include "codec/peer/fields.h"

namespace ph::peer {

inline constexpr size_t kLinkNumbersSize = 8;

/// Is repeated until the link is open.
struct OpenLink {
  std::string from;  // shards
  std::string to;
  uint32_t number = 0;
  uint32_t echo = 0;  // the receiver's number; 0: unknown
  bool open = false;  // the sender needs no answer
  std::string node_id;
  uint64_t incarnation = 0;
  PH_FIELDS(from, to, number, echo, open, node_id, incarnation)
};

struct CloseLink {
  uint32_t number = 0;
  PH_FIELDS(number)
};

/// A request of port::Peers.
struct Call {
  uint64_t id = 0;
  std::string service;
  std::string body;
  PH_FIELDS(id, service, body)
};

struct CallAnswer {
  uint64_t id = 0;
  bool served = false;
  std::string body;
  PH_FIELDS(id, served, body)
};

/// Messages for memory sessions, on the message channel.
struct MemoryRecords {
  std::string bytes;  // one or more of: varint position, varint size, Publish
  PH_FIELDS(bytes)
};

/// The sender has all MemoryRecords up to the position.
struct MemoryAck {
  uint64_t position = 0;
  PH_FIELDS(position)
};

// --- preloads (service/cluster/docs/preload.md). An id is valid for one direction of one connection.

/// The next bytes of a payload, on the message channel. Each is answered with PayloadAck.
struct PayloadPiece {
  uint64_t id = 0;
  uint64_t size = 0;    // of the payload; 0: this is not its first piece
  bool stored = false;  // the replicas of the receiver need the payload, too
  std::string bytes;
  PH_FIELDS(id, size, stored, bytes)
};

struct PayloadAck {
  enum class Kind : uint8_t {
    piece,
    refused,  // as `piece`, but the receiver has no room for the payload
    ready,    // follows the answer to the last piece
  };
  uint64_t id = 0;
  Kind kind = Kind::piece;
  PH_FIELDS(id, kind)
};

/// No later packet of this channel uses the payload. Is sent on both channels.
struct PayloadEnd {
  uint64_t id = 0;
  PH_FIELDS(id)
};

/// Stands for another packet with its link numbers.
struct Abridged {
  struct Part {
    std::string bytes;
    uint64_t payload = 0;  // follows the bytes; 0: none
    PH_FIELDS(bytes, payload)
  };
  std::vector<Part> parts;
  PH_FIELDS(parts)
};

// --- gaps (service/cluster/docs/gaps.md)

struct MissedTopic {
  std::string topic;
  uint64_t uncounted = 0;  // messages that the sender has not counted as dropped, because it knew no subscriber
  PH_FIELDS(topic, uncounted)
};

/// Messages with QoS 1 or 2 that the receiver will never get.
struct Missed {
  std::vector<MissedTopic> topics;  // empty: any topic
  uint64_t uncounted = 0;           // of all topics
  uint64_t known_ms = 0;            // by the receiver's shard: subscriptions from before this time have missed nothing
  uint64_t age_ms = 0;              // of the last message
  bool before_connection = false;   // that message is older than the present connection
  bool durable = false;             // durable sessions have missed them, too
  PH_FIELDS(topics, uncounted, known_ms, age_ms, before_connection, durable)
};

enum class Standing : uint8_t {
  unsure,
  complete,  // each message that the sender has acknowledged has arrived, or was reported as missed
  ended,     // the same, and the sender's process acknowledges no further one
};

/// Is sent regularly on the metadata channel, and at once when the standing changes.
struct GapReport {
  uint64_t number = 0;
  uint64_t echo = 0;  // number of the receiver's last report on this connection
  Standing standing = Standing::unsure;
  std::vector<Missed> missed;
  PH_FIELDS(number, echo, standing, missed)
};

using NodePacket = std::variant<OpenLink, CloseLink, Call, CallAnswer, MemoryRecords, MemoryAck, PayloadPiece,
                                PayloadAck, PayloadEnd, Abridged, GapReport>;

}  // namespace ph::peer

// Packets between two nodes that both have kFeatureShards (frames.h). Each packet ends with two fixed u32: the numbers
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

/// Messages for memory sessions, on the message channel. Needs kFeatureMemoryQueue.
struct MemoryRecords {
  std::string bytes;  // one or more of: varint position, varint size, Publish
  PH_FIELDS(bytes)
};

/// The sender has all MemoryRecords up to the position.
struct MemoryAck {
  uint64_t position = 0;
  PH_FIELDS(position)
};

using NodePacket = std::variant<OpenLink, CloseLink, Call, CallAnswer, MemoryRecords, MemoryAck>;

}  // namespace ph::peer

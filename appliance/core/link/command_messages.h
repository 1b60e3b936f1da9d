// The bodies of CHANNEL frames, which carry the commands for one gateway (docs/commands.md). Each is a ChannelMessage
// in the encoding of codec/peer/fields.h. New members go to the end; a new alternative needs a feature bit.
//
//   gateway to broker   ChannelOpen, then ChannelTaken
//   broker to gateway   ChannelState, ChannelData
//   both                ChannelClose; later messages of the channel are ignored
#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "codec/peer/fields.h"

namespace ph::link {

inline constexpr size_t kCommandFiltersMax = 64;    // of a gateway, and of a grant
inline constexpr size_t kCommandFilterMax = 512;    // bytes
inline constexpr size_t kCommandsInFlightMax = 32;  // with QoS 1 or 2
inline constexpr size_t kCommandBytesMax = 16UL << 20;
inline constexpr size_t kChannelWindow = 32UL * 1024;  // delays an ACK of events by 5 s at 50 kbit/s

struct CommandFilter {
  std::string filter;
  uint8_t qos = 0;
  PH_FIELDS(filter, qos)
  bool operator==(const CommandFilter&) const = default;
};

struct ChannelOpen {
  std::vector<CommandFilter> filters;
  std::vector<uint64_t> known;  // of the last ChannelState; other filters get their retained messages
  uint32_t choice = 0;          // selects among the receivers of each hop
  bool passes_on = false;       // the gateway may have gateways itself, so commands need their path
  uint8_t hops = 0;
  // The first receiver sets these from the gateway's connection.
  std::string name;
  std::string key;  // fingerprint; only of an enrolled gateway
  std::string node;
  PH_FIELDS(filters, known, choice, passes_on, hops, name, key, node)
};

/// A channel that is not served stays open, and is closed when its cause changes. So the gateway need not poll.
struct ChannelState {
  bool served = false;
  bool refused = false;  // only an operator can end the trouble
  std::string trouble;
  std::vector<uint64_t> filters;  // hashes of those that the session has
  PH_FIELDS(served, refused, trouble, filters)
  bool operator==(const ChannelState&) const = default;
};

/// The next bytes of the commands (command_stream.h).
struct ChannelData {
  std::string bytes;
  PH_FIELDS(bytes)
};

/// Counts since the previous message.
struct ChannelTaken {
  uint32_t bytes = 0;     // leave the window
  uint32_t commands = 0;  // are in the gateway's broker
  PH_FIELDS(bytes, commands)
};

struct ChannelClose {
  std::string reason;
  PH_FIELDS(reason)
};

using ChannelMessage = std::variant<ChannelOpen, ChannelState, ChannelData, ChannelTaken, ChannelClose>;

struct CommandHead {
  uint64_t id = 0;  // the same when the broker sends the command again; 0: QoS 0
  std::string topic;
  std::string properties;  // mqtt::forwarded()
  uint8_t qos = 0;
  bool retain = false;
  bool has_expiry = false;  // `life_ms` is the message's own expiry, which subscribers see
  uint64_t life_ms = 0;     // until it is dropped
  bool waited = false;      // it was published while the gateway was away
  PH_FIELDS(id, topic, properties, qos, retain, has_expiry, life_ms, peer::kMayEnd, waited)
};

struct Command : CommandHead {
  Slice payload;
};

}  // namespace ph::link

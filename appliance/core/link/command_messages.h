// The bodies of CHANNEL frames, which carry the commands for one gateway (docs/commands.md). Each is a ChannelMessage
// in the encoding of codec/peer/fields.h. New members go to the end; a new alternative needs a feature bit, or
// a member of ChannelState that permits it. A relay drops the members that it does not know.
//
//   gateway to broker   ChannelOpen, then ChannelTaken, ChannelOutcomes
//   broker to gateway   ChannelState, ChannelData, ChannelOutcomesTaken
//   both                ChannelClose; later messages of the channel are ignored
#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "codec/peer/fields.h"
#include "core/link/retained_digest.h"

namespace ph::link {

inline constexpr size_t kCommandFiltersMax = 64;  // of a gateway, and of a grant
inline constexpr size_t kCommandFilterMax = 512;  // bytes
inline constexpr size_t kCommandDigestsMax = 256;
inline constexpr size_t kCommandsInFlightMax = 32;  // with QoS 1 or 2
inline constexpr size_t kBrokerHashesMax = 64;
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
  std::vector<uint64_t> last_broker{};  // ChannelState::broker of the last channel that was served
  uint64_t unserved_ms = 0;             // at least this long ago, that channel has ended
  bool reports_outcomes = false;
  // The digests of the retained commands that the gateway has (retained_digest.h). Empty: it cannot compare them.
  std::vector<uint32_t> retained{};
  std::vector<RetainedRuns::Run> runs{};  // of the gateway, so that its forgotten values return
  std::vector<BeatenValue> beaten{};      // retained commands that have lost at the gateway
  PH_FIELDS(filters, known, choice, passes_on, hops, name, key, node, peer::kMayEnd, last_broker, unserved_ms,
            reports_outcomes, retained, runs, peer::kMayEnd, beaten)
};

/// A channel that is not served stays open, and is closed when its cause changes. So the gateway need not poll.
struct ChannelState {
  bool served = false;
  bool refused = false;  // only an operator can end the trouble
  std::string trouble;
  std::vector<uint64_t> filters;          // hashes of those that the session has
  std::vector<uint64_t> broker{};         // hashes of the node's id, and of the ids and names in its cluster
  std::string broker_name{};              // of the node
  bool other_broker = false;              // none of ChannelOpen::last_broker is this node or a member of its cluster
  bool resumed = false;                   // the session is older than the channel
  bool takes_outcomes = false;            // permits ChannelOutcomes
  std::vector<RetainedRuns::Run> runs{};  // of the broker, so that its forgotten commands return
  PH_FIELDS(served, refused, trouble, filters, peer::kMayEnd, broker, broker_name, other_broker, resumed,
            takes_outcomes, runs)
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

enum class CommandFate : uint8_t { at_gateway, acknowledged, sent, expired, refused, no_subscriber, dropped, unknown };

/// It has all that the datacenter publishes, so any node can do that, also after a restart.
struct CommandOutcome {
  uint64_t id = 0;  // CommandHead::id
  CommandFate fate = CommandFate::unknown;
  std::string topic{};  // in the datacenter
  std::string correlation{};
  std::string client{};  // id of the device; empty: the outcome is not that of one device
  std::string reason{};
  PH_FIELDS(id, fate, topic, correlation, client, reason)
};

/// The gateway sends the next one after ChannelOutcomesTaken.
struct ChannelOutcomes {
  std::vector<CommandOutcome> outcomes;
  PH_FIELDS(outcomes)
};

struct ChannelOutcomesTaken {
  uint32_t count = 0;
  PH_FIELDS(count)
};

using ChannelMessage = std::variant<ChannelOpen, ChannelState, ChannelData, ChannelTaken, ChannelClose, ChannelOutcomes,
                                    ChannelOutcomesTaken>;

/// The facts by which a gateway compares a retained command with the value that it has.
struct RetainedCommand {
  uint64_t version = 0;  // with `origin`: a RetainedStamp
  uint64_t origin = 0;
  uint32_t bucket = 0;
  bool offered = false;  // this and the next as in port::Message
  bool second_hand = false;
  PH_FIELDS(version, origin, bucket, offered, second_hand)
};

struct CommandHead {
  uint64_t id = 0;  // the same when the broker sends the command again; 0: QoS 0
  std::string topic;
  std::string properties;  // mqtt::forwarded()
  uint8_t qos = 0;
  bool retain = false;
  bool has_expiry = false;   // `life_ms` is the message's own expiry, which subscribers see
  uint64_t life_ms = 0;      // until it is dropped
  bool waited = false;       // it was published while the gateway was away
  uint64_t age_ms = 0;       // since its PUBLISH
  bool age_unknown = false;  // it is older than that by a downtime of unknown length
  uint64_t sent_ms = 0;      // since the broker's node got ChannelOpen, plus one
  bool wants_outcomes = false;
  std::vector<RetainedCommand> retained{};  // one, with `retain`, for a gateway that has sent its digests
  PH_FIELDS(id, topic, properties, qos, retain, has_expiry, life_ms, peer::kMayEnd, waited, peer::kMayEnd, age_ms,
            age_unknown, sent_ms, wants_outcomes, retained)
};

struct Command : CommandHead {
  Slice payload;
  std::string outcome_topic{};  // at a gateway: the topic in the datacenter, if that asks for outcomes
};

}  // namespace ph::link

// The blocks in which a route carries a comparison of retained values (service/events/docs/retained_state.md), and the
// wills of its clients (service/link/docs/link_states.md). They are gap blocks without events, so relays pass them on,
// while files, other outputs and the path audit ignore them.
//
// Such a block is a message with a stamp, so it has version 4. Its topic is kRetainedState, and its properties are:
//   u8      1 a value that has entered at the node that offers it, 2 a value from another node, 3 a summary,
//           4 a retained command that a gateway returns to its datacenter, 5 a will, 6 a list of wills
//   value:   sized topic, sized properties, the rest is the payload
//   summary: the rest is a link::RetainedSummary
//   will:    u64 id, varint delay, then as a value
//   list:    u8 flags (1: `restarts`, 2: a u64 `sum` follows), then a u64 for each ended will
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "codec/event/block.h"

namespace ph::event {

inline constexpr std::string_view kRetainedState = "retained state";

inline bool is_retained_state(const Block& block) {
  return block.gap && block.stamp && block.topic == kRetainedState;
}

struct OfferedValue {
  Block message;  // counts no event
  bool second_hand = false;
  bool returned = false;    // it has come down from the datacenter, under the same topic. Implies `second_hand`
  uint64_t will = 0;        // the id of a client's will, which is not published yet; 0: it is a retained value
  uint32_t will_delay = 0;  // seconds
};

/// What the receiver has to know besides the new wills of a route.
struct WillList {
  bool restarts = false;          // all wills follow, so forget the earlier ones
  std::optional<uint64_t> sum{};  // of the ids of all wills
  std::vector<uint64_t> ended{};
};

/// Requires a stamp, except for a will.
Block wrap_value(OfferedValue value);
/// Returns nullopt for each other block, and for a malformed one.
std::optional<OfferedValue> unwrap_value(const Block& block);

/// `head` has the category and the identity.
Block wrap_summary(Block head, ByteView summary);
std::optional<ByteView> unwrap_summary(const Block& block);
Block wrap_will_list(Block head, const WillList& list);
std::optional<WillList> unwrap_will_list(const Block& block);

/// Returns true for a block that becomes no command, and whose marks are the way for an answer.
bool is_answered(const Block& block);

/// Returns where a message has entered, and which nodes it has passed. A broker stores this with a retained value, so
/// that templates, grants and the stop of loops treat a later offer of the value like the message itself.
std::string encode_provenance(const Block& block);
/// Returns true if the message has entered at this node. `provenance` may be null.
bool has_origin(const std::shared_ptr<const std::string>& provenance, const NodeId& node);
/// Returns false if the bytes are malformed.
bool restore_provenance(ByteView provenance, Block& block);

}  // namespace ph::event

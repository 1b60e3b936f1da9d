// Envelope: an event as one JSON object with its context, for all outputs. docs/origin.md lists the members. Pure.
//
// The id of an event is ORIGIN-STREAM-POSITION-HASH, in hexadecimal. A machine that resumes from a snapshot of its
// memory gives its positions a second time, and the hash tells the events apart
// (service/events/docs/event_identity.md). It is the CRC-32C of these parts, of which the numbers are u64,
// little-endian:
//   a line      its original text without the newline; then its own time in nanoseconds, if it has one
//   a message   its payload, its topic, and the milliseconds of its acceptance
// The time at which a line was first seen is no part, because a crash can change it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "codec/event/block.h"
#include "core/envelope/context.h"

namespace ph::envelope {

/// The node that runs the output.
struct Here {
  NodeId id;
  std::string node;
  std::string site;
};

/// Returns the site where the events of a block entered.
inline ByteView site_of(const event::Block& block, ByteView here) {
  return block.hops.empty() ? here : ByteView(block.hops.front());
}
/// Returns the name of the node where the events entered; empty if the block does not carry it.
inline ByteView node_of(const event::Block& block, const Here& here) {
  return block.id.origin == here.id ? here.node : block.node_name;
}

/// The size that the hash adds to an id.
inline constexpr size_t kIdHashBytes = 9;

/// One event of a block.
struct EventFacts {
  uint64_t position = 0;
  ByteView text;  // of a line: event::original_text(). It is ignored for a message
  std::optional<int64_t> own_time_ns;
};

/// Appends the beginning of the id, which the events of a block share.
void append_id_prefix(std::string& out, const event::Block& block);
/// Appends the rest of the id. The same event has the same one at all outputs, and at all nodes.
void append_id_rest(std::string& out, const event::Block& block, const EventFacts& one);

/// Appends the member "properties" with a comma before it, if the encoded MQTT properties have any.
void append_properties(std::string& out, ByteView encoded);

/// The envelopes of the events of one block, which must outlive this object.
class Envelope {
 public:
  /// `site` replaces the site of `here` for a block without hops; empty: it does not.
  Envelope(const event::Block& block, const Here& here, WallTime time, ByteView site = {});
  Envelope(const event::Block& block, const Here& here) : Envelope(block, here, block.accepted_at) {}

  /// Appends the object, without any newline, of the line at `offset` in the payload, or of the message.
  void append(std::string& out, size_t offset = 0) const;
  /// Returns the objects of all events, each on a line.
  std::string lines() const;

 private:
  const event::Block& block_;
  const Here here_;
  std::string head_;             // the members before the context
  std::string tail_;             // those behind it that all events share
  mutable ContextText context_;  // of the previous event
};

/// Returns the payload of an MQTT message that has the envelope of the event at `offset`. A retained message without a
/// payload stays empty, because it deletes the retained message of its topic.
Slice mqtt_payload(const event::Block& block, size_t offset, const Here& here);

}  // namespace ph::envelope

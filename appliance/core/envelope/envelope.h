// Envelope: an event as one JSON object with its origin, for all outputs. docs/origin.md lists the members. Pure.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "codec/event/block.h"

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

/// Appends the identity of the event at `offset` in the payload of a block. It is the same at all nodes and outputs.
void append_id(std::string& out, const event::Block& block, size_t offset);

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
  std::string head_;  // the members that all events share
};

/// Returns the payload of an MQTT message that has the envelope of the event at `offset`. A retained message without a
/// payload stays empty, because it deletes the retained message of its topic.
Slice mqtt_payload(const event::Block& block, size_t offset, const Here& here);

}  // namespace ph::envelope

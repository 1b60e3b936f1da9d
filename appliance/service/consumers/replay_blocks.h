// ReplayBlocks: makes new events of this node from stored ones. They keep their bytes, topic, MQTT properties, source,
// fields and time. A message is not retained again, because it would replace a newer value. Pure.
#pragma once

#include <string>
#include <vector>

#include "store/chunk/stored_event.h"

namespace ph::consumers {

class ReplayBlocks {
 public:
  /// The events get the positions from `id.last` on.
  ReplayBlocks(std::string category, const event::EventId& id) : category_(std::move(category)), id_(id) {}

  /// Returns the blocks for records of chunk::EventForm::replay. With `envelopes`, lines without a context may be
  /// envelopes. Errors: event.*.
  Result<std::vector<event::Block>> make(ByteView records, bool envelopes, WallTime now);

 private:
  void add_message(const chunk::StoredEvent& stored);
  void add_line(const chunk::StoredEvent& stored, bool envelopes);
  void end_lines();
  event::Block& next_block(uint64_t positions);

  const std::string category_;
  event::EventId id_;
  WallTime now_{};
  std::vector<event::Block> blocks_;
  std::string lines_, file_;  // this and the next: of the block that is being filled
  event::LineTable table_;
};

}  // namespace ph::consumers

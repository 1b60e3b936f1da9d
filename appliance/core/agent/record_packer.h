// RecordPacker: makes a batch of the events of one source file, or of its copy. Pure.
//
// Positions stay the byte offsets of the source file, so receivers recognize repeated events:
// - Consecutive events share a block. It has a LineTable if they have a time, fields, or another size than their
//   source.
// - Dropped events are a gap with the reason event::kPassedOver, which receivers acknowledge without a trace.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "codec/event/block.h"
#include "codec/event/line_table.h"
#include "codec/event/record.h"

namespace ph::agent {

/// Events that a filter has dropped. They end at the position `last`.
struct FilteredRange {
  uint64_t last = 0;
  uint64_t events = 0;
};

struct PackedEvents {
  std::string packed;       // as port::Batch::packed
  size_t source_bytes = 0;  // 0: there is no whole event
  uint64_t events = 0;      // without dropped ones
  uint64_t joined_events = 0;
  uint64_t mask_overruns = 0;
  std::vector<FilteredRange> filtered;
  bool parts_before = false;  // of the last line
  bool at_until = false;      // the next event ends behind PackOptions::until
};

class RecordPacker {
 public:
  /// `head` has the fields that all blocks share, and the first position.
  explicit RecordPacker(event::Block head, size_t bytes_expected = 0);

  /// Adds a record with the positions from position() to `last`. `fields` (event::put_field) replace its own.
  void add(const event::Record& record, ByteView fields, uint64_t last, WallTime accepted_at);
  /// Lets the next record begin a block.
  void end_block();
  uint64_t position() const { return block_.id.last; }
  /// Returns true if the batch must end.
  bool full(size_t bytes_max) const {
    return out_.packed.size() + payload_.size() >= bytes_max || resized_ >= event::kResizedLinesMax;
  }
  PackedEvents finish() &&;

 private:
  event::Block block_;  // being filled, without payload and table
  std::string header_;
  std::string payload_;
  event::LineTable table_;
  uint64_t filtered_ = 0;  // events of the block
  size_t resized_ = 0;     // events of the batch
  PackedEvents out_;
};

}  // namespace ph::agent

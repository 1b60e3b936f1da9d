// Makes a batch of decoded events: filters their original bytes, finds their time, and gives each the form of one line.
// Pure.
#pragma once

#include <cstdint>
#include <functional>

#include "codec/event/block.h"
#include "core/agent/line_decoder.h"
#include "core/agent/record_packer.h"
#include "core/agent/source_fields.h"
#include "core/filter/filter.h"

namespace ph::agent {

struct PackOptions {
  const filter::Filter* filter = nullptr;
  bool multiline = false;       // the events get the escapes of multiline.h
  size_t bytes_max = SIZE_MAX;  // the batch ends with the event that exceeds this size
  uint64_t until = UINT64_MAX;  // no event of the batch ends behind this position
  bool dropped_apart = false;   // each dropped event is a block of its own
  ByteView time_key{};
  SourceFields fields{};
  /// Returns the time at which the event at a position was first seen. Null: all have the time of the head.
  std::function<WallTime(uint64_t position)> arrival{};
};

/// Returns true if the event gets the escapes of multiline.h. Without `multiline`, only a record of Docker that has a
/// newline does.
bool gets_escapes(ByteView event, bool multiline);

/// Filters the original bytes of an event. `masked` is its line, unless that equals these bytes. `escaped`:
/// the result of gets_escapes().
filter::Filter::Outcome line_of(ByteView event, const filter::Filter* filter, bool escaped);

/// `head` has the fields that all blocks share. Its first position is that of the first line.
PackedEvents pack_events(const DecodedLines& decoded, const event::Block& head, const PackOptions& options);

}  // namespace ph::agent

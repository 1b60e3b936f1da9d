// Makes a batch of decoded lines: joins events of several lines, filters them, and packs them into blocks. Pure.
//
// Positions stay the byte offsets of the source file, so receivers of all releases recognize repeated events:
// - Consecutive events that each have the size of their source bytes share a block.
// - Each other event is a block with the flag `joined`, which is never cut.
// - Dropped events are a gap with the reason event::kPassedOver, which receivers acknowledge without a trace.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "codec/event/block.h"
#include "core/agent/line_decoder.h"
#include "core/agent/multiline.h"
#include "core/filter/filter.h"

namespace ph::agent {

/// Events that a filter has dropped. They end at the position `last`.
struct FilteredRange {
  uint64_t last = 0;
  uint64_t events = 0;
};

struct PackOptions {
  const filter::Filter* filter = nullptr;
  const Multiline* multiline = nullptr;
  bool last = false;            // no further line belongs to the last event
  size_t bytes_max = SIZE_MAX;  // the batch ends with the event that exceeds this size
  uint64_t until = UINT64_MAX;  // no event of the batch ends behind this position
  bool dropped_apart = false;   // each dropped event is a block of its own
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

/// `head` has the fields that all blocks share. Its first position is that of the first line.
PackedEvents pack_events(const DecodedLines& decoded, const event::Block& head, const PackOptions& options);

}  // namespace ph::agent

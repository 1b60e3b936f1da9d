// CursorEntry: the stored position of one target in a log, with its counters. The target's LogSource writes it.
//
// Format, integers varint unless noted:
//   u8 version 4, settled, events before settled, events before the beginning of this target, dropped, of which
//   damaged, dead-lettered, duplicate, maybe duplicate, number of drops, each: first, last - first, events; then of the
//   dropped: expired, by `full` and by `keep`; then, not in version 3: the late ranges (late_delivery.cc);
//   then, as version 5 if it is not 0: u32 chain
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "store/spool/late_delivery.h"

namespace ph::spool {

/// Positions [first, last) with dropped events. The members below `events` are not stored.
struct Drop {
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t events = 0;
  uint64_t end_byte = 0;  // SegmentLog::end_byte() at `last`
  uint64_t bytes = 0;
  bool staged = false;   // a write holds it: it grows no more
  bool durable = false;  // may be handed out
  bool earlier = false;  // of an earlier run, which may have handed it out as it is: joined with no other
};

struct CursorEntry {
  uint64_t settled = 0;
  uint64_t events = 0;  // before settled
  uint64_t began = 0;   // events before where this target began
  uint64_t dropped = 0;
  uint64_t dropped_damaged = 0;
  uint64_t dropped_expired = 0;
  uint64_t dropped_full = 0;
  uint64_t dropped_keep = 0;
  uint64_t dead_lettered = 0;
  uint64_t duplicate = 0;
  uint64_t maybe_duplicate = 0;
  uint32_t chain = 0;       // of the records before settled (sent_records.h)
  std::vector<Drop> drops;  // ascending; not settled yet, though counted as dropped
  std::vector<LateRange> late;
};

std::string encode(const CursorEntry& entry);
/// Returns nullopt if the entry is damaged or newer than this version.
std::optional<CursorEntry> decode_cursor(ByteView bytes);

}  // namespace ph::spool

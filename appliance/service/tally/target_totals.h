// Sums the books of all sources that feed one target, for one flow.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "store/tally/books.h"

namespace ph::tally {

struct TargetTotals {
  uint64_t sent = 0;
  uint64_t lost = 0;
  uint64_t queued = 0;
  uint64_t orphaned = 0;  // part of `queued`
  uint64_t unread_bytes = 0;
  uint64_t line_bytes = 0;    // as in Hop
  uint64_t dead_letters = 0;  // as in Hop
  uint64_t set_aside = 0;     // as in Watermark
  uint64_t vanished_bytes = 0;
  Drops drops;
  uint64_t since_ms = UINT64_MAX;
  uint64_t active_ms = 0;
  uint64_t whole_before_ms = UINT64_MAX;  // as in Watermark; UINT64_MAX: no event waits
  std::vector<Head> heads;
  bool repeats = false;     // two spools may have sent the same events
  uint64_t may_repeat = 0;  // at most so many, if the clock does not show whether they have

  bool empty() const { return sent + lost + queued + unread_bytes + vanished_bytes == 0 && drops.empty(); }
};

/// Returns the books of the target with one of these names.
std::vector<const Book*> books_of(const Books& books, std::span<const std::string> names);
TargetTotals totals_of(std::span<const Book* const> books, const Flow& flow);

}  // namespace ph::tally

// WaitingAges: measures how long events have waited in a log, for `route.spool.expire_after`. Uses the monotonic clock
// while the node runs, so that a wrong or jumping wall clock drops no event, and events do not age while the node is
// off. Owned by a LogSource.
//
// It stores marks {sequence, time}: lower sequences had arrived by then. There is one mark for each kMarksPerKeep'th
// part of `keep`, so an age is accurate to that part; events are rather kept too long. At most kMarksPerKeep + 2 marks.
//
// Stored as u8 version 1, varint number of marks, each: varint sequence, varint milliseconds waited.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/time.h"

namespace ph::spool {

class WaitingAges {
 public:
  static constexpr int kMarksPerKeep = 32;
  explicit WaitingAges(Duration keep) : keep_(keep) {}

  /// All records below `end` are here now. True if that made a mark, which is then to be stored.
  bool note(uint64_t end, Instant now);
  /// Returns a time by which the record had arrived.
  Instant arrived(uint64_t sequence, Instant now) const;
  /// The new records below `end` have waited in another log since `at`.
  void inherit(uint64_t end, Instant at);
  /// Everything below it waited for `keep` or longer; its marks are forgotten. nullopt: nothing did.
  std::optional<uint64_t> expired(Instant now);
  /// Nothing below `sequence` waits any more.
  void settled(uint64_t sequence);
  /// When to ask again: a mark becomes due, or must be made for `end`. nullopt: nothing waits.
  std::optional<Instant> due(uint64_t end) const;

  std::string encode(Instant now) const;
  /// Loads stored marks. Returns false if they are damaged or newer; all events then start with age zero.
  bool decode(ByteView bytes, Instant now);

 private:
  struct Mark {
    uint64_t below;
    Instant at;
  };
  Duration keep_;
  std::deque<Mark> marks_;  // ascending in both
};

}  // namespace ph::spool

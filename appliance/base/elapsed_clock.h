// ElapsedClock: the time in which a node measures the age of messages. It follows the monotonic clock, so a step of the
// wall clock does not move it, and it continues after a restart (service/events/docs/lifetimes.md). A reading means
// something only together with the id of its clock. Pure; node/clock_keeper.h stores it. Threads: any.
#pragma once

#include <cstdint>
#include <optional>

#include "base/time.h"

namespace ph {

struct Age {
  Duration time{};
  bool exact = true;  // false: a downtime of unknown length is missing from `time`
  bool operator==(const Age&) const = default;
};

/// The clocks of a machine at one moment.
struct MachineTime {
  uint64_t boot = 0;  // hash of the boot id; 0: unknown
  Instant monotonic{};
  WallTime wall{};
  bool trusted = false;  // a time server or a hardware clock confirms `wall`
};

/// Returns the time between two moments, which a restart separates.
Age time_between(const MachineTime& before, const MachineTime& after);

class ElapsedClock {
 public:
  /// A new clock begins at the Unix time plus this, which leaves room for messages that are older than the clock.
  static constexpr int64_t kHeadStartMs = int64_t{1} << 40;
  static constexpr uint64_t kReadingMax = uint64_t{1} << 47;

  struct Reading {
    uint32_t clock = 0;  // never 0 in a reading of a clock
    uint64_t ms = 0;
    bool operator==(const Reading&) const = default;
  };
  static Reading first_reading(uint64_t seed, WallTime wall);
  /// Returns the reading that follows `last` after a downtime. If its length is unknown, the clock gets its next id.
  static Reading resume(Reading last, Age downtime);

  ElapsedClock(Reading reading, Instant at) : start_(reading), started_(at) {}

  /// `time` may be in the past.
  Reading at(Instant time) const;
  /// Returns the time since a reading, which is never negative; nullopt for the reading of another node.
  std::optional<Age> since(Reading reading, Instant now) const;

 private:
  const Reading start_;
  const Instant started_;
};

/// Returns the time from one count of milliseconds to another, limited to between zero and a century. A wrong clock or
/// a peer can then cause no overflow.
Duration bounded_age(int64_t from_ms, int64_t to_ms);

}  // namespace ph

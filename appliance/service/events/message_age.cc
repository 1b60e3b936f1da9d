#include "service/events/message_age.h"

#include <algorithm>

namespace ph::relay {

event::PublishTime publish_time(const ElapsedClock* clock, Instant now, Age age) {
  if (!clock) return {};
  const ElapsedClock::Reading reading = clock->at(now - age.time);
  return {reading.clock, reading.ms, age.exact};
}

Age age_of(const event::Block& block, const ElapsedClock* clock, Instant now, WallTime wall) {
  const event::PublishTime& published = block.published;
  if (const auto age = clock ? clock->since({published.clock, published.ms}, now) : std::nullopt)
    return {age->time, age->exact && published.exact};
  const Duration by_origin = bounded_age(to_unix_ms(block.accepted_at), to_unix_ms(wall));
  if (published.clock == 0) return {by_origin};
  // The block is from the spool of a failed member, whose clock nobody can read any more. That clock began at the
  // member's wall time, which gives a second estimate. With the smaller one, a single wrong clock expires no message.
  const int64_t member_ms = static_cast<int64_t>(published.ms) - ElapsedClock::kHeadStartMs;
  return {std::min(by_origin, bounded_age(member_ms, to_unix_ms(wall))), false};
}

std::optional<uint64_t> remaining_expiry(const event::Block& block, Duration age) {
  if (block.expiry_seconds_plus_one == 0) return 0;
  const auto spent = static_cast<uint64_t>(age / 1s);
  if (spent >= block.expiry_seconds_plus_one - 1) return std::nullopt;
  return block.expiry_seconds_plus_one - spent;
}

}  // namespace ph::relay

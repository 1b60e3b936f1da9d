#include "core/session/retained_order.h"

#include <utility>

#include "base/hash.h"

namespace ph::session {

RetainedStamp stamp_of(const Message& message, uint64_t own_origin) {
  if (message.stamp) return message.stamp;
  return {1 + fnv1a(message.payload.view()) % (kFirstRetainedVersion - 1), own_origin};
}

bool replaces(const Message& fresh, const Message& present, uint64_t own_origin) {
  return !fresh.stamp || fresh.stamp >= stamp_of(present, own_origin);
}

DatedVersion dated_version(const Message& message) {
  return {stamp_of(message, 0).version, message.received, message.age_exact};
}

/// Versions follow the wall clock. Suppose that a gateway is replaced by one whose clock is five minutes slow: its
/// first values have lower versions than the last ones of its predecessor. Their ages, which need no wall clock, show
/// that they are the later ones.
bool is_wrongly_beaten(const DatedVersion& loser, const DatedVersion& winner) {
  using std::chrono::milliseconds;
  constexpr Duration kLinkDelay = milliseconds(400);
  if (!loser.age_exact || loser.version > winner.version) return false;
  const uint64_t lead_ms = (winner.version - loser.version) / kRetainedVersionsPerMs;
  // Versions that are close may come from clocks that are right, so the ages must differ clearly.
  const bool close = std::cmp_less_equal(lead_ms, kRetainedAgeMargin / milliseconds(1));
  if (loser.received > winner.received + (close ? kRetainedAgeMargin : kLinkDelay)) return true;
  // The datacenter was off for an unknown time while the gateway was replaced, so it knows only the least age of the
  // winner. But the winner's version can claim a later time than even that age permits.
  return !winner.age_exact && loser.version >= kFirstRetainedVersion &&
         std::cmp_greater(lead_ms, (winner.received - loser.received + kRetainedAgeMargin) / milliseconds(1));
}

}  // namespace ph::session

#include "core/session/retained_order.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"

namespace ph::session {
namespace {

/// Two values with nearly the same version have their order from it, unless their ages differ clearly. If the versions
/// are further apart, either the ages are too, or a clock is wrong. Then the ages decide, unless
/// they are so close that each site could take the other one's value for the younger one.
bool is_younger(const Message& message, const Message& other) {
  constexpr auto kCloseVersions =
      static_cast<uint64_t>(kRetainedAgeMargin / std::chrono::milliseconds(1)) * kRetainedVersionsPerMs;
  constexpr Duration kLinkDelay = std::chrono::milliseconds(400);
  const auto [low, high] = std::minmax(message.stamp.version, other.stamp.version);
  const Duration margin = high - low <= kCloseVersions ? kRetainedAgeMargin : kLinkDelay;
  return message.age_exact && message.received > other.received + margin;
}

/// Returns true if the versions claim that `inexact` was published later than its age permits.
bool has_impossible_lead(const Message& inexact, const Message& exact) {
  if (inexact.age_exact || !exact.age_exact) return false;
  if (inexact.stamp.version <= exact.stamp.version || exact.stamp.version < kFirstRetainedVersion) return false;
  const uint64_t lead_ms = (inexact.stamp.version - exact.stamp.version) / kRetainedVersionsPerMs;
  const Duration lead_max = inexact.received - exact.received + kRetainedAgeMargin;
  return std::cmp_greater(lead_ms, lead_max / std::chrono::milliseconds(1));
}

}  // namespace

RetainedStamp stamp_of(const Message& message, uint64_t own_origin) {
  if (message.stamp) return message.stamp;
  return {1 + fnv1a(message.payload.view()) % (kFirstRetainedVersion - 1), own_origin};
}

/// Versions follow the wall clock. Suppose that a gateway is replaced by one whose clock is five minutes slow: its
/// first values have lower versions than the last ones of its predecessor, and would lose. The same goes for a restored
/// node and for a clone. So between two origins the ages decide, which need no wall clock. If these are too close, all
/// sites agree by the version.
bool replaces(const Message& fresh, const Message& present) {
  if (!fresh.stamp || fresh.stamp == present.stamp) return true;
  const bool ordered = fresh.stamp.origin == present.stamp.origin && fresh.stamp.version >= kFirstRetainedVersion &&
                       present.stamp.version >= kFirstRetainedVersion;
  if (!ordered && is_younger(fresh, present)) return true;
  if (!ordered && is_younger(present, fresh)) return false;
  // A datacenter is off for an unknown time. Its gateway is replaced meanwhile, by one whose clock is an hour slow. The
  // stored value then has no exact age, and its version would beat the new gateway's values. But that version is
  // impossible, so the value that is in use wins: the one that a link brings now, or that a client has published here.
  if (!ordered && fresh.from_link && has_impossible_lead(present, fresh)) return true;
  if (!ordered && present.path == 0 && has_impossible_lead(fresh, present)) return false;
  return fresh.stamp > present.stamp;
}

}  // namespace ph::session

// Which of two retained messages of a topic wins, and when the writer of the loser has to raise its version
// (service/events/docs/retained_state.md). Pure.
#pragma once

#include <cstdint>

#include "base/retained_stamp.h"
#include "core/session/message.h"

namespace ph::session {

/// Lower versions are derived from the content, and have no order.
inline constexpr uint64_t kFirstRetainedVersion = uint64_t{1} << 32;
inline constexpr uint64_t kRetainedVersionsPerMs = uint64_t{1} << 18;  // 256 writes, each with a hash of its topic
/// The version of a clock in the year 2248. Links refuse twice as much.
inline constexpr uint64_t kRetainedClockMax = kRetainedVersionsPerMs << 43;
/// The ages of two messages are measured over different links, so a smaller difference proves nothing.
inline constexpr Duration kRetainedAgeMargin = std::chrono::seconds(2);

/// Returns the stamp of a message. One without a stamp, as from before the first link, gets a stamp of `own_origin`
/// that is the same after a restart.
RetainedStamp stamp_of(const Message& message, uint64_t own_origin);

/// Returns true if `fresh` takes the place of `present`. Either may be a deletion. Only their stamps decide, so all
/// sites choose the same value, in whatever order they get them. A message that arrives without a stamp wins.
bool replaces(const Message& fresh, const Message& present, uint64_t own_origin);

/// Returns true for a value that has entered at this node or its cluster, and not over a link.
inline bool is_own(const Message& message) {
  return message.path == 0 && !message.provenance && !message.ungranted_sender;
}

/// The two things that tell when a value was published: the clock of its writer, and its age.
struct DatedVersion {
  uint64_t version = 0;
  Instant received{};
  bool age_exact = true;  // false: it may be older
};
DatedVersion dated_version(const Message& message);

/// Returns true if `loser` was published after `winner`, and has the lower version only because a clock is wrong.
bool is_wrongly_beaten(const DatedVersion& loser, const DatedVersion& winner);

}  // namespace ph::session

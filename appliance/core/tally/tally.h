// Tally: the cumulative counts of one flow, as the nodes of one path report them (docs/README.md). A flow is the events
// of one origin and category. The origin writes the first hop, and each relay appends its own.
//
// Format on links and on disk: codec/peer/fields.h, so later versions can append members. Node ids have 16 bytes. Times
// are Unix milliseconds on the clock of the origin, unless noted.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "codec/peer/fields.h"

namespace ph::tally {

inline constexpr size_t kIdBytes = 16;
inline constexpr size_t kNameMax = 64;
inline constexpr size_t kHeadsMax = 8;
inline constexpr size_t kOnwardBytesMax = 64;
inline constexpr size_t kRunsKept = 4;
inline constexpr size_t kPathHopsMax = 9;
inline constexpr size_t kTallyBytesMax = 32UL * 1024;
inline constexpr uint64_t kNumberMax = uint64_t{1} << 53;  // exact in JSON, and sums do not overflow

/// The id of the origin, followed by the category.
using Flow = std::string;
inline ByteView origin_of(ByteView flow) {
  return flow.substr(0, kIdBytes);
}
inline ByteView category_of(ByteView flow) {
  return flow.substr(kIdBytes);
}

inline constexpr std::array<std::string_view, 7> kPolicies = {"filter",      "spool_full",  "too_old", "expired",
                                                              "dead_letter", "drop_queued", "target"};
inline constexpr size_t kOwnPolicies = 6;  // by which a node itself drops events; the next one is that of a server
inline constexpr size_t kDeadLetterPolicy = 4;
/// Dropped events in the order of kPolicies, without zeros at the end.
using Drops = std::vector<uint64_t>;
uint64_t sum(std::span<const uint64_t> numbers);
/// Returns a - b, or 0 if b is greater.
constexpr uint64_t excess(uint64_t a, uint64_t b) {
  return a > b ? a - b : 0;
}

/// The origin has counted no event of this stream from position `end` on.
struct Head {
  uint64_t stream = 0;
  uint64_t end = 0;
  PH_FIELDS(stream, end)
};

/// The events that the origin had sent at one moment. A node passes it on when none of them waits there any more.
struct Watermark {
  uint64_t made_ms = 0;  // 0: there is none
  uint64_t sent = 0;
  uint64_t whole_before_ms = 0;   // no event that was accepted earlier waited at the origin
  std::vector<Head> heads;        // of the latest streams
  std::vector<uint64_t> dropped;  // by hop, when the watermark left it
  std::vector<uint32_t> runs;     // random ids of the latest starts of the origin, the present one last
  uint64_t set_aside = 0;         // dead letters and parked events: the heads have passed them, but they are not sent
  PH_FIELDS(made_ms, sent, whole_before_ms, heads, dropped, runs, peer::kMayEnd, set_aside)
};

/// A node that may have got events of an upstream. A node that has lost its data is not listed.
struct Receiver {
  enum class State : uint8_t {
    current,
    unreached,  // `name` is its address
    older,      // its HELLO has no feature `tally`
    former,     // the upstream sends there no more
    upgraded,   // it got events that one side did not count
    twin,       // another process has answered with its id at another address
  };
  std::string node;
  std::string name;
  State state = State::current;
  PH_FIELDS(node, name, state)
  bool operator==(const Receiver&) const = default;
};

/// Upper limits of the events that need not arrive, where no node has the exact number.
struct Bounds {
  uint64_t elsewhere = 0;  // the routes did not lead here at the time
  uint64_t untraced = 0;   // may have gone to a receiver that is not current
  uint64_t adopted = 0;    // stored as events of a relay that may not relay their origin
  uint64_t uncounted = 0;  // the node has refused or forgotten flows
  uint64_t newest_ms = 0;  // none of them was accepted later
  PH_FIELDS(peer::kMayEnd, elsewhere, untraced, adopted, uncounted, newest_ms)
  uint64_t total() const { return elsewhere + untraced + adopted + uncounted; }
  void add(const Bounds& more);
};

/// One upstream of one node.
struct Hop {
  std::string node;
  std::string name;
  uint64_t upstream = 0;  // a number that stays when the upstream is renamed
  std::vector<Receiver> receivers;
  uint64_t receivers_ms = 0;  // their last change, on the clock of `node`
  uint64_t sent = 0;          // acknowledged by the receivers; at the origin also those that its disk has lost
  uint64_t queued = 0;
  Drops drops;
  uint64_t merged = 0;  // with Tally::repeats: duplicates that this relay has removed
  Bounds bounds;
  uint64_t merged_ms = 0;       // the origin has accepted none of the merged events later; 0: unknown
  uint64_t inherited = 0;       // a predecessor of this relay has got them, and may have had fewer upstreams
  std::string former_onward{};  // UpstreamHistory::former_onward
  uint64_t dead_letters = 0;    // the part of `drops` that an operator can still retry
  uint64_t line_bytes = 0;      // mean size of the latest lines, with Tally::unread_bytes; 0: unknown
  PH_FIELDS(node, name, upstream, receivers, receivers_ms, sent, queued, drops, merged, bounds, peer::kMayEnd,
            merged_ms, inherited, former_onward, dead_letters, line_bytes)
};

struct Tally {
  std::string category;
  uint64_t since_ms = 0;   // when the origin began to count
  uint64_t active_ms = 0;  // when it last sent or dropped an event
  uint64_t made_ms = 0;
  uint64_t unread_bytes = 0;    // in source files; their lines are not counted yet
  uint64_t vanished_bytes = 0;  // of source files, before they were read
  bool repeats = false;         // several queues feed the upstream, so it may count one event twice
  std::vector<Hop> hops;
  Watermark passed;  // the latest one that has left all hops
  PH_FIELDS(category, since_ms, active_ms, made_ms, unread_bytes, vanished_bytes, repeats, hops, passed)

  Flow flow() const { return hops.front().node + category; }
  /// Returns the identity of the path over the first `length` hops.
  std::string path(size_t length = kPathHopsMax) const;
  bool passes(ByteView node) const;
};

/// Returns whether the tally is within all limits. Other code relies on that.
bool is_valid(const Tally& tally);
bool is_valid(const Bounds& bounds);
bool in_range(std::span<const uint64_t> numbers);
std::string encode(const Tally& tally);
/// Returns nullopt if the bytes are no valid tally.
std::optional<Tally> decode(ByteView bytes);

}  // namespace ph::tally

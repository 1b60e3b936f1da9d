// View: the facts of one receiver about one flow, at one moment. Receivers that share a stream exchange their views.
// Format: codec/peer/fields.h.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "core/tally/recent_arrivals.h"
#include "core/tally/tally.h"

namespace ph::tally {

/// The last tally of one path.
struct Received {
  Tally tally;
  uint64_t at_ms = 0;  // on the clock of the receiver
  // Only in a view:
  Ahead ahead;           // of its watermark
  uint64_t age_ms = 0;   // a later tally can only have events of this last time; 0: nothing vouches for this one
  std::string silent{};  // the node that is the reason for 0
  PH_FIELDS(tally, at_ms, ahead, peer::kMayEnd, age_ms, silent)
};

/// A number, and the time on the receiver's clock since which it has had its value.
struct Lasting {
  uint64_t events = 0;
  uint64_t since_ms = 0;
  PH_FIELDS(events, since_ms)
  bool operator==(const Lasting&) const = default;
};

/// The part of a comparison that nothing proves (comparison.cc).
struct Doubt {
  uint64_t surplus = 0;
  uint64_t broken_ms = 0;  // when this receiver saw a break; 0: a new baseline has begun since
  uint64_t absent = 0;     // events that are missing if `surplus` is true
  uint64_t closed_ms = 0;  // end of the last period that was closed as unknown, on the clock of the origin
  uint64_t lost_ms = 0;    // Finding::from_ms of the first loss
  PH_FIELDS(surplus, broken_ms, peer::kMayEnd, absent, closed_ms, lost_ms)
  bool operator==(const Doubt&) const = default;
};

/// The results of earlier comparisons for one upstream of the origin. They are stored, because a later comparison may
/// be less precise, or may lack the view of another receiver.
struct Finding {
  uint64_t upstream = 0;
  uint64_t missing = 0;   // with the resolved ones
  uint64_t resolved = 0;  // by an operator
  uint64_t from_ms = 0;   // the unresolved events were sent in this interval
  uint64_t to_ms = 0;
  uint64_t suspected_ms = 0;  // since when more events seem to be missing, on the clock of the receiver
  Lasting unconfirmed;        // events that were last seen at a node that is gone
  uint64_t unconfirmed_resolved = 0;
  uint64_t surplus = 0;  // arrivals that the origin will never count
  Doubt doubt{};
  uint64_t sent_most = 0;      // the origin reports less after a rollback, and so does its clone
  uint32_t run = 0;            // of the origin, at the last comparison
  uint64_t sent_in_run = 0;    // the highest count of that run
  uint64_t bounds = 0;         // Bounds::total() at the last comparison
  uint64_t bounds_used = 0;    // at most so many of these events have not arrived
  uint64_t merged_closed = 0;  // merged events that the origin has counted only once
  uint64_t open = 0;           // at most so many events were unknown at the last comparison
  uint64_t unverified = 0;     // of those, an operator has closed so many
  // Release 0.4.0 has four further members here. Append new ones to Doubt.
  PH_FIELDS(upstream, missing, resolved, from_ms, to_ms, suspected_ms, unconfirmed, unconfirmed_resolved, surplus,
            doubt, sent_most, run, sent_in_run, bounds, bounds_used, peer::kMayEnd, merged_closed, open, unverified)
  bool operator==(const Finding&) const = default;
};

struct View {
  Flow flow;
  std::string node;
  std::string name;
  uint64_t stored = 0;      // distinct events that the receiver has accepted for its own targets
  uint64_t duplicates = 0;  // of events that had arrived on another path
  bool merges = false;      // an event of two categories is a duplicate here
  bool files = false;       // the events stay on this node, so they are lost with its disk
  // Parts of `stored`, for the target that has got the least:
  uint64_t queued = 0;
  uint64_t lost = 0;
  Drops drops;
  Bounds bounds;
  std::vector<Received> tallies;
  std::vector<Finding> findings;
  uint64_t duplicates_ms = 0;  // as Hop::merged_ms
  uint64_t dead_letters = 0;   // as in Hop
  bool quiet = false;          // the origin has given a sign of life since the last arrival
  PH_FIELDS(flow, node, name, stored, duplicates, merges, files, queued, lost, drops, bounds, tallies, findings,
            peer::kMayEnd, duplicates_ms, dead_letters, quiet)
};

/// Several results can be concatenated.
std::string encode(const std::vector<View>& views);
/// Returns nullopt if a view is not valid.
std::optional<std::vector<View>> decode_views(ByteView bytes);

}  // namespace ph::tally

// IdHistory: the runs of the node that have given ids to the lines of one source file. Pure. The design is in
// service/events/docs/event_identity.md. Format: codec/peer/fields.h.
#pragma once

#include <cstdint>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "codec/peer/fields.h"
#include "core/agent/fingerprint.h"

namespace ph::agent {

struct IdHistory {
  static constexpr size_t kRunsMax = 64;

  /// The events that end behind `first` have this epoch, up to the next run. Those before the first run have 0.
  struct Run {
    uint64_t first = 0;
    uint64_t epoch = 0;
    PH_FIELDS(first, epoch)
    bool operator==(const Run&) const = default;
  };
  std::vector<Run> runs;    // ascending
  CursorFingerprint proof;  // of the content that has ids. No event behind its end has left the node
  PH_FIELDS(runs, proof.end, proof.length, proof.hash)

  /// Replaces the runs from `run.first` on.
  void begin(Run run);
  /// Returns the run of the byte at this position.
  Run at(uint64_t position) const;
  /// Returns the beginning of the first run behind this position; UINT64_MAX: there is none.
  uint64_t next_change(uint64_t position) const;
  /// Forgets the runs that end at or before the position.
  void forget_before(uint64_t position);
  /// Takes the ids of the bytes from `size` on back.
  void shorten(uint64_t size);
  /// Returns false for bytes that begin() cannot have made.
  bool is_valid() const;
};

/// Returns the stream of the event ids that a run gives to the lines of a cursor's stream.
StreamId id_stream(const NodeId& node, StreamId of_cursor, uint64_t epoch);

/// Gives each event of a packed batch the id of the run in which it ends. Cuts the blocks where necessary.
Slice with_ids_of_runs(const Slice& packed, uint64_t first, uint64_t last, StreamId of_cursor,
                       const IdHistory& history);

}  // namespace ph::agent

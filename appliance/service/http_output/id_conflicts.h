// IdConflicts: finds out from the answers of Elasticsearch that this machine has resumed from a snapshot of its memory.
// It then numbers its events a second time, and the server refuses them as duplicates. But the server cannot have an
// event that entered this node after the output was opened, and that was never sent. If it refuses such an event, the
// ids are renewed. Event plane's loop.
//
// The hash in the ids (core/envelope/envelope.h) replaces this class, but begins only at `finalize`. So delete it in
// the release after 0.5.0, together with RenewedIds::stream_of() and S3Output::note_rollback().
#pragma once

#include <cstdint>
#include <map>

#include "core/delivery/request.h"
#include "service/events/renewed_ids.h"

namespace ph::relay {

class IdConflicts {
 public:
  static constexpr size_t kStreamsMax = 4096;  // then all events so far count as sent

  struct Attempt {
    uint64_t serial = 0;  // of RenewedIds
    uint64_t own = 0;     // events that have entered this node
    uint64_t maybe_known = 0;
  };

  /// `only_path`: no other output or route can bring an event of this node to the server.
  IdConflicts(RenewedIds& ids, port::Loop& loop, bool only_path)
      : ids_(ids), loop_(loop), only_path_(only_path), since_(loop.wall_now()) {}

  /// Call it before each attempt.
  Attempt sending(const post::Request& request);
  /// Returns true if the request must be sent again, because its duplicates may be other events. It then has new ids.
  bool answered(const Attempt& attempt, uint64_t duplicates);

 private:
  RenewedIds& ids_;
  port::Loop& loop_;
  const bool only_path_;
  WallTime since_;
  std::map<StreamId, uint64_t> sent_;  // end of the positions, by the stream of the ids
};

}  // namespace ph::relay

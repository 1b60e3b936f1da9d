// CursorStreams: the streams of one target's cursors. A cursor has one present stream. Its past streams stay until
// their events are durable at the end of the path. Owned by an AgentSource.
#pragma once

#include <cstdint>
#include <unordered_map>
#include <vector>

#include "base/random.h"
#include "port/event_source.h"
#include "service/agent/generation.h"

namespace ph::agent {

class CursorStreams {
 public:
  explicit CursorStreams(bool wants_far) : wants_far_(wants_far) {}

  void add(Cursor& c);
  void remove(const Cursor& c);
  /// Returns the cursor with this present stream; null: there is none.
  Cursor* find(StreamId stream) const;
  /// Returns the cursor that has or had this stream.
  Cursor* find_any(StreamId stream) const;
  /// Visits each cursor once.
  template <class Visit>
  void each(Visit visit) const {
    for (const auto& [id, c] : streams_)
      if (id == c->stream) visit(*c);
  }
  /// Returns the streams with events that are, or may be, not settled, the oldest first.
  std::vector<port::OpenStream> open() const;

  /// Gives the cursor a new stream, which begins at its settled position.
  void renew(Cursor& c, Random& random);
  /// Events of the stream below `far` are durable at the end of the path. Returns the past streams that ended with
  /// that.
  std::vector<StreamId> far_advanced(Cursor& c, StreamId stream, uint64_t far);

 private:
  void give_up(Cursor& c);

  const bool wants_far_;
  std::unordered_map<StreamId, Cursor*> streams_;
};

}  // namespace ph::agent

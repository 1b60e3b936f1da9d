// PublishedMark: the position up to which an {mqtt} target may have published messages with QoS 0 from links. Event
// plane's loop.
//
// After a crash, the target's cursor is behind. After a power cut, the sender even repeats messages that the spool has
// lost. Subscribers would get them twice, although QoS 0 means at most once. So such a message is published only when
// the spool has it on disk, with this mark behind it, and the next run leaves out those before the mark.
//
// Store key u/published/<route>/<target>: u8 version, varint stream, varint position.
#pragma once

#include <cstdint>
#include <string>

#include "base/ids.h"
#include "store/commit/committer.h"

namespace ph::relay {

class PublishedMark {
 public:
  PublishedMark(const std::string& route, const std::string& target, commit::Committer& committer);
  /// Errors: of the store.
  Result<> load(port::KeyedStore& store);

  /// Returns true if an earlier run may have published the message at this position.
  bool covers(StreamId stream, uint64_t position) const { return stream == earlier_stream_ && position < earlier_end_; }
  /// `durable` runs when the mark, and all that was written before it, is on disk.
  void move(StreamId stream, uint64_t end, port::Task durable);
  /// Call when the cursor has passed the mark of this run.
  void remove();

 private:
  const std::string key_;
  commit::Committer& committer_;
  StreamId earlier_stream_;
  uint64_t earlier_end_ = 0;
  bool moved_ = false;
};

}  // namespace ph::relay

// SentMarks: for each stream, the end of the positions that Kafka may have, until the cursor has passed them on disk. A
// producer is idempotent only while it runs, so the events below a mark are possible duplicates after a restart. Pure.
//
// Store: u/kafka/<name>: u8 version 1, then for each stream: u64 id, varint end.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "port/event_source.h"

namespace ph::relay {

class SentMarks {
 public:
  /// Reads the record of the previous run, for the streams that are not settled. If it is damaged, all events that
  /// these streams have returned before count as sent.
  void restore(ByteView record, const std::vector<port::OpenStream>& open);
  /// Returns the end of the positions that an earlier run may have sent.
  uint64_t sent_before(StreamId stream) const;
  void raise(StreamId stream, uint64_t end);
  /// The cursor of the stream is durable at this position.
  void passed(StreamId stream, uint64_t position);
  std::string encode() const;

 private:
  struct Mark {
    uint64_t before = 0;
    uint64_t end = 0;
  };
  std::map<StreamId, Mark> marks_;
};

}  // namespace ph::relay

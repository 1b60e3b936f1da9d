// Batch: events of one source that are sent to a server together. BatchQueue forms batches, and
// request.h makes requests of them.
//
// A batch has a random id, which its requests carry. A server can use the id to drop events that it received before.
// The id therefore belongs to the same events for ever: the boundaries of a batch are stored before it is posted, and a
// restart forms the same batch again. It may then have fewer events, because some are settled, but never others.
//
// Store entry, integers varint unless noted:
//   u8 version 1 or 2, sized id, time in milliseconds since the epoch, number of parts, each by rank: u64 stream,
//   first, last - first. Version 2 adds to each part the number of its times, and for each
//   the differences to the previous one: position, zigzag milliseconds
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/time.h"
#include "codec/event/block.h"

namespace ph::post {

/// The answers of a server about the times of an entry's events, which later attempts must follow. The marks are by
/// offset in the text, and empty until the first one is set.
struct RefusedTimes {
  std::vector<bool> replaced;  // the event is sent with `replacement_ns`
  std::vector<bool> passed;    // its time was accepted, in a request that was refused for other events
  int64_t replacement_ns = 0;
  int64_t newest_passed_ns = 0;  // in such a request
};

/// A block with its positions in a stream of the source.
struct Entry {
  StreamId stream;
  uint64_t first = 0;
  uint64_t last = 0;  // exclusive
  Slice encoded;
  event::Block block;              // a gap has positions, but no events
  Slice text;                      // lines: the payload. A message: its text, without a newline at the end
  size_t rank = 0;                 // of its part
  std::vector<uint32_t> shifts{};  // nanoseconds to add to the own time of each line; may be empty
  mutable RefusedTimes refusals{};
};

/// Returns the events before and after a position; nullopt if no event ends there.
std::optional<std::pair<Entry, Entry>> cut(const Entry& entry, uint64_t at);

/// The time of the lines of a source file from a position on.
struct LineTime {
  uint64_t first = 0;
  WallTime at{};
};

/// Consecutive positions of a stream in a batch.
struct Part {
  uint64_t first = 0;
  uint64_t last = 0;
  uint64_t filled = 0;  // end of the entries that the batch has
  uint64_t events = 0;  // without rejected and parked ones
  uint64_t duplicates = 0;
  uint64_t open = 0;  // events that are still to be sent
  size_t rank = 0;    // streams keep the order in which they were read, so a rotated file precedes its successor
  std::vector<LineTime> times{};  // ascending; see record_times()
};

struct Batch {
  std::string id;                  // 32 hexadecimal digits
  uint64_t number = 0;             // of the store entry with the boundaries; 0: there is none
  WallTime at{};                   // of its newest event, for all lines of this node; zero: they keep their times
  bool restored = false;           // an earlier run may have posted it
  std::map<StreamId, Part> parts;  // until they are settled
  std::vector<Entry> entries;      // by rank and position, once the batch is complete
  size_t bytes = 0;                // of the entries
  uint64_t repeated = 0;           // events that an earlier run may have posted in another batch
  bool taken = false;
  size_t source = 0;  // index in its upstream
  /// Writes that must be durable before an event is sent. Their callbacks may outlive the batch.
  std::shared_ptr<size_t> waits = std::make_shared<size_t>(0);

  bool complete() const;
};

/// Adds the times of the lines of source files to the boundaries. The agent may lose its last times in a crash, or
/// merge them, and a request that is formed again must have the same text.
void record_times(Batch& batch);

/// Returns the store entry with the boundaries.
std::string encode(const Batch& batch);
/// Returns a batch without entries; nullopt if the bytes are damaged or of a newer version.
std::optional<Batch> decode_batch(ByteView bytes);

}  // namespace ph::post

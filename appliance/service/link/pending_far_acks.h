// PendingFarAcks: stored events whose senders (ack = "far") wait until the events are durable at the end of the path.
// The store has them in the order of the route's log, so the use of memory is limited for any size of the queue. Owned
// by the intake, on the event plane's loop.
//
// Store, r/far/<route>/<u64 sequence of the record, big-endian>: 16 sender, u64 target, u64 stream, varint first,
// varint length.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "codec/link/frames.h"
#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"

namespace ph::relay {

class PendingFarAcks {
 public:
  static constexpr std::string_view kPrefix = "r/far/";

  explicit PendingFarAcks(port::KeyedStore& store) : store_(store) {}

  /// The sender of `range` waits for the record `sequence` of the route's log.
  static void put(const std::string& route, uint64_t sequence, const link::StreamKey& key, link::Range range,
                  port::WriteBatch& entries);

  /// Lowers the position of a stream in `lowest` to the one that a stored entry waits for.
  static void note_lowest(ByteView value, std::map<link::StreamKey, uint64_t>& lowest);

  struct Reached {
    std::map<link::StreamKey, link::Ack> acks;
    port::WriteBatch removals;
  };
  /// Returns the acknowledgements for these records of the route. The caller writes the removals, sends the
  /// acknowledgements and calls sent(); or failed(), if the write failed.
  Reached reached(const std::string& route, link::Range records);
  void sent(const std::string& route, link::Range records);
  void failed(const std::string& route, link::Range records) { failed_[route].add(records.first, records.last); }
  /// Returns the routes with a failed write, each with its records.
  std::map<std::string, link::RangeSet> take_failed() { return std::exchange(failed_, {}); }

 private:
  port::KeyedStore& store_;
  std::map<std::string, uint64_t> sent_;  // by route: all senders are informed below this sequence
  std::map<std::string, link::RangeSet> failed_;
};

}  // namespace ph::relay

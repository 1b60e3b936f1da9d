// PendingFarAcks: stored events whose senders keep them until they are durable at the end of the path.
// The store has them in the order of the route's log, so the use of memory is limited for any size of the queue. Owned
// by the intake, on the event plane's loop.
//
// Store, r/far/<route>/<u64 sequence of the record, big-endian>: 16 sender, u64 target, u64 stream, varint first,
// varint length. Then optionally one byte of flags (1: damaged, 2: put_part(), 4: put_spare()), and a varint
// with the number of parts before this record.
// u/lost/<route>: varint losses().
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "codec/event/block.h"
#include "codec/link/frames.h"
#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"

namespace ph::relay {

class PendingFarAcks {
 public:
  static constexpr std::string_view kPrefix = "r/far/";
  static constexpr size_t kOwedRangesMax = 256;  // of a stream, in memory

  explicit PendingFarAcks(port::KeyedStore& store) : store_(store) {}

  /// The sender of `range` waits for the record `sequence` of the route's log, and for the `parts` before it.
  void put(const std::string& route, uint64_t sequence, const link::StreamKey& key, link::Range range,
           port::WriteBatch& entries, uint64_t parts = 0);
  /// Awaits a record of a divided block that has no positions of its own. The block's last record has them.
  static void put_part(const std::string& route, uint64_t sequence, port::WriteBatch& entries);
  /// Like put() for a sender that only keeps spare copies. One entry serves any number of consecutive records, and
  /// first_awaited() ignores it.
  void put_spare(const std::string& route, uint64_t sequence, const link::StreamKey& key, link::Range range,
                 port::WriteBatch& entries, uint64_t parts);
  /// Takes back put() after a failed commit.
  void abandon(const link::StreamKey& key, link::Range range);
  /// Reads a stored entry, and lowers the position of its stream in `lowest` to the one that waits.
  void load(ByteView entry, ByteView value, std::map<link::StreamKey, uint64_t>& lowest);
  /// Returns the positions of the stream that wait. Beyond kOwedRangesMax, the last span also has those in between.
  std::vector<link::Span> owed(const link::StreamKey& key) const;
  /// Returns the first record from `from` on for which a sender with ack = "far" waits; UINT64_MAX: none.
  static uint64_t first_awaited(port::KeyedStore& store, const std::string& route, uint64_t from);
  /// Returns the positions at their senders of the events `id`, which are among these records. If an entry does not
  /// show which of its positions they have, it returns all of them.
  std::vector<std::pair<link::StreamKey, link::Range>> positions_of(const std::string& route, link::Range records,
                                                                    const event::EventId& id) const;
  /// Removes the entries of a log that no longer exists. Senders then send the events again that they still keep.
  static Result<> forget(port::KeyedStore& store, const std::string& route);

  /// Notes damaged records. They get no acknowledgement, so their senders keep the events and send them again.
  static Result<> withhold(port::KeyedStore& store, const std::string& route, link::Range records);
  /// Returns how often the route has lost events that are sent again. Their ids are lost, too, so each time all marks
  /// of the route in SeenEvents become void: a duplicate is better than a loss.
  uint64_t losses(const std::string& route);

  struct Reached {
    std::map<link::StreamKey, link::Ack> acks;
    port::WriteBatch removals;
    bool only_spare = true;  // nobody waits for them, and no loss has to be stored
  };
  /// Returns the acknowledgements for these records of the route. The caller writes the removals, sends the
  /// acknowledgements and calls sent(); or failed(), if the write failed. Returns nothing if the store is unreadable:
  /// all positions stay owed, and the caller calls failed() too.
  std::optional<Reached> reached(const std::string& route, link::Range records);
  void sent(const std::string& route, link::Range records);
  void failed(const std::string& route, link::Range records) { failed_[route].add(records.first, records.last); }
  /// Returns the routes with a failed read or write, each with its records.
  std::map<std::string, link::RangeSet> take_failed() { return std::exchange(failed_, {}); }

 private:
  /// Covers the positions that exceed kOwedRangesMax, until each route has passed its latest record of them.
  struct Overflow {
    link::Span span{UINT64_MAX, 0};
    std::map<std::string, uint64_t> records;
  };
  void owe(const std::string& route, uint64_t sequence, const link::StreamKey& key, link::Range range);

  std::map<link::StreamKey, link::RangeSet> owed_;
  std::map<link::StreamKey, Overflow> overflows_;
  port::KeyedStore& store_;
  std::map<std::string, uint64_t> sent_;           // by route: all senders are informed below this sequence
  std::map<std::string, link::RangeSet> reached_;  // by route; has as many ranges as its log has reported ahead
  std::map<std::string, link::RangeSet> failed_;
  std::map<std::string, uint64_t> losses_;
};

}  // namespace ph::relay

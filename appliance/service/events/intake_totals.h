// IntakeTotals: the counters of the events that one receiver stored, in total and for each route whose only target is
// files. Each value exists twice: with the events that are being written, for the next commit, and durable. Owned by
// the intake or by the LSD server, on the event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/metrics.h"
#include "base/result.h"
#include "port/keyed_store.h"
#include "store/spool/segment_log.h"

namespace ph::relay {

struct IntakeRoute {
  std::string name;
  spool::SegmentLog* log = nullptr;                   // null: files is the only target
  std::function<bool()> full = [] { return false; };  // spool.max reached and full = "block"
  bool by_category = true;  // targets distinguish categories: an event that arrives in two categories is stored twice
  bool files = false;       // the files sink is a target after the log
  bool hashes = false;      // a target balances by the key of each line
  std::function<bool()> has_parked = [] { return false; };
  /// Returns true if events of this category, or for MQTT of this topic, have used up the room for parked events.
  std::function<bool(ByteView category, ByteView topic)> parked_full = [](ByteView, ByteView) { return false; };
  bool shares_syncs = false;  // its targets may get events of a link before their sync (store/docs/commits.md)
};

/// Durable. encode_counters() writes the numbers in the order of the table, so new ones belong at its end.
struct IntakeCounters {
  uint64_t events = 0;      // new, durable
  uint64_t bytes = 0;       // payload of those
  uint64_t duplicates = 0;  // already stored, from any link: acknowledged, not written
  uint64_t rejected = 0;    // permanently refused
  uint64_t looped = 0;      // had passed this node: acknowledged, not written
  uint64_t gaps = 0;        // gap markers
  uint64_t gap_events = 0;  // events that their senders lost or dropped, from the markers
  uint64_t recut = 0;       // part of `events`: in blocks of which a part was stored before with other event boundaries
  uint64_t gap_damaged = 0;  // events of gaps that no policy explains

  using Self = IntakeCounters;
  static constexpr MetricFamily kEvents{"receiver_events_total", "Events received over links.", "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(events, kEvents, "accepted"),
      PH_METRIC(bytes, {"receiver_accepted_bytes_total", "Payload of accepted events."}),
      PH_METRIC(duplicates, kEvents, "duplicate"),
      PH_METRIC(rejected, kEvents, "rejected"),
      PH_METRIC(looped, kEvents, "looped"),
      PH_METRIC(gaps, {"receiver_gaps_total", "Ranges that senders will never send."}),
      PH_METRIC(gap_events, kEvents, "gap"),
      PH_METRIC(recut, {"receiver_recut_events_total", "Accepted events that may repeat a part of earlier ones."}),
      PH_METRIC(gap_damaged,
                {"receiver_gap_damaged_events_total", "Events that senders have lost in damaged records."}),
  };
};
static_assert(all_declared<IntakeCounters>());
/// Format in the store: u8 version 1, then varints in the order of the table.
std::string encode_counters(const IntakeCounters& counters);

class IntakeTotals {
 public:
  using ByRoute = std::map<size_t, IntakeCounters>;  // by index

  /// The store has the total under `key`, and the counters of each route under `key`/<name>.
  IntakeTotals(std::string key, const std::vector<IntakeRoute>& routes);
  /// Errors: of the store.
  Result<> load(port::KeyedStore& store);

  /// Counts events whose commit begins. `changed`: put() writes the new values.
  void add(const IntakeCounters& more, const ByRoute& direct, bool changed = true);
  void put(port::WriteBatch& entries);
  /// The commit of these events ended. If it failed, they do not count.
  void committed(const IntakeCounters& more, const ByRoute& direct, bool durable);

  const IntakeCounters& durable() const { return total_.durable; }
  /// Returns the durable counters of routes whose only target is files: in == delivered.
  std::map<std::string, IntakeCounters> direct() const;

 private:
  struct Value {
    IntakeCounters next;  // of the next commit
    IntakeCounters durable;
    bool changed = false;
  };
  Result<> load(port::KeyedStore& store, const std::string& key, Value& value) const;
  static void put(const std::string& key, Value& value, port::WriteBatch& entries);
  std::string key_of(size_t route) const { return key_ + "/" + routes_[route].name; }

  std::string key_;
  const std::vector<IntakeRoute>& routes_;
  Value total_;
  std::vector<Value> direct_;
};

}  // namespace ph::relay

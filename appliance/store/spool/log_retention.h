// LogRetention: releases the segments of a log when no target needs them any more, and determines the far position of
// the route. Event plane's loop.
//
// Records that a relay has acknowledged stay as spare copies until they have reached the end of their path, or until
// free_spare() gives them up. The floor of the log is all that is stored about them.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/metrics.h"
#include "core/link/range_set.h"
#include "store/spool/segment_log.h"

namespace ph::spool {

struct SpareStats {
  uint64_t spare_records = 0;
  uint64_t spare_bytes = 0;  // exact to about a MiB
  uint64_t spare_freed_records = 0;

  using Self = SpareStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(spare_records, {"spool_spare_records", "Delivered records that are kept until the far end has them."}),
      PH_METRIC(spare_bytes, {"spool_spare_bytes", "Size of these spare copies, exact to about 1 MiB."}),
      PH_METRIC(spare_freed_records,
                {"spool_spare_freed_records_total", "Spare copies that were given up for lack of space."}),
  };
};
static_assert(all_declared<SpareStats>());

/// Keeps the segments of a log until all of its targets have passed them, and the far position of the route. Loop only;
/// must outlive the sources.
class LogRetention {
 public:
  /// Nothing is released before each of `targets` has reported.
  LogRetention(SegmentLog& log, std::vector<std::string> targets);

  /// Never releases the records [first, last), which wait for a target that the route no longer has.
  void keep(uint64_t first, uint64_t last) { kept_.emplace_back(first, last); }

  /// `target` durably needs nothing below `settled`, nor of the ranges `skipped` above it. It has spare copies in
  /// `spare`.
  void reported(const std::string& target, uint64_t settled, std::vector<std::pair<uint64_t, uint64_t>> skipped,
                link::Range spare = {});
  /// Returns the position below which the log has at most spare copies.
  uint64_t needed_from() const { return needed_from_; }
  /// Returns true if records stay only as spare copies.
  bool has_spare() const { return log_.first_sequence() < spare_end_; }
  SpareStats spare() const;
  /// Gives up the spare copies of the oldest segment that has any. Requires has_spare().
  void free_spare();
  /// Returns for each target the ranges that it durably needs no more.
  std::map<std::string, std::vector<std::pair<uint64_t, uint64_t>>> unneeded() const;
  void far_reported(const std::string& target, uint64_t far);
  /// The records [first, last) have reached the end of the path behind `target`, before earlier ones.
  void far_ahead(const std::string& target, uint64_t first, uint64_t last);
  /// Sets the records that have not reached that end although `target` reports them, because they are parked.
  void withhold_far(const std::string& target, link::RangeSet records);
  /// Called with the records that have reached the end of the path behind every target. `first` is 0 when all targets
  /// have reported, and whenever that prefix grows.
  using Far = std::function<void(uint64_t first, uint64_t last)>;
  void on_far(Far far);

 private:
  struct Target {
    std::optional<uint64_t> settled;
    std::vector<std::pair<uint64_t, uint64_t>> skipped;
    link::Range spare;
    std::optional<uint64_t> far;
    link::RangeSet withheld;
    uint64_t first_withheld = UINT64_MAX;
    link::RangeSet ahead;  // above `far`; the receivers limit their number (link::ReceiverStreams::far_full())
  };
  void apply();
  void apply_far();
  void report_ahead(uint64_t first, uint64_t last);
  SegmentLog& log_;
  std::map<std::string, Target> targets_;
  std::vector<std::pair<uint64_t, uint64_t>> kept_;
  uint64_t needed_from_ = 0;
  uint64_t spare_end_ = 0;  // at most needed_from_
  uint64_t freed_ = 0;      // records
  Far on_far_;
  std::optional<uint64_t> far_;
};

}  // namespace ph::spool

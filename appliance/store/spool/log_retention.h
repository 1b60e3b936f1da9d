// LogRetention: releases the segments of a log when no target needs them any more, and determines the far position of
// the route. Event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "core/link/range_set.h"
#include "store/spool/segment_log.h"

namespace ph::spool {

/// Keeps the segments of a log until all of its targets have passed them, and the far position of the route. Loop only;
/// must outlive the sources.
class LogRetention {
 public:
  /// Nothing is released before each of `targets` has reported.
  LogRetention(SegmentLog& log, std::vector<std::string> targets);

  /// Never releases the records [first, last), which wait for a target that the route no longer has.
  void keep(uint64_t first, uint64_t last) { kept_.emplace_back(first, last); }

  /// `target` durably needs nothing below `settled`, nor of the ranges `skipped` above it.
  void reported(const std::string& target, uint64_t settled, std::vector<std::pair<uint64_t, uint64_t>> skipped);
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
  Far on_far_;
  std::optional<uint64_t> far_;
};

}  // namespace ph::spool

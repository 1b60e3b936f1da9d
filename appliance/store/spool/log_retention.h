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

#include "store/spool/segment_log.h"

namespace ph::spool {

/// Keeps the segments of a log until all of its targets have passed them, and the far position of the route. Loop only;
/// must outlive the sources.
class LogRetention {
 public:
  /// Nothing is released before each of `targets` has reported.
  LogRetention(SegmentLog& log, std::vector<std::string> targets);
  /// A live change of the route. A target that left holds nothing back any more; its cursor stays in the store.
  void set_targets(std::vector<std::string> targets);

  /// `target` durably needs nothing below `settled`, nor of the ranges `skipped` above it.
  void reported(const std::string& target, uint64_t settled, std::vector<std::pair<uint64_t, uint64_t>> skipped);
  /// Returns for each target the ranges that it durably needs no more.
  std::map<std::string, std::vector<std::pair<uint64_t, uint64_t>>> unneeded() const;
  void far_reported(const std::string& target, uint64_t far);
  /// Called with the sequence below which every target reported the end of the way: at first when all have reported,
  /// then whenever it grows.
  void on_far(std::function<void(uint64_t)> far);

 private:
  struct Target {
    std::optional<uint64_t> settled;
    std::vector<std::pair<uint64_t, uint64_t>> skipped;
    std::optional<uint64_t> far;
  };
  void apply();
  void apply_far();
  SegmentLog& log_;
  std::map<std::string, Target> targets_;
  std::function<void(uint64_t)> on_far_;
  std::optional<uint64_t> far_;
};

}  // namespace ph::spool

// CategoryReader: returns the objects of a category that a position does not cover, from all writers, and finds those
// that are missing (core/bucket/docs). The objects of a day come by their time of storage, and each series in order.
//
// Memory: the names of one day, and one object.
#pragma once

#include <deque>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/bucket/position.h"
#include "host/bucket/session.h"

namespace ph::bucket {

class CategoryReader {
 public:
  /// Times of storage. Earlier objects count as read.
  struct Range {
    WallTime since{};
    WallTime until = WallTime::max();
  };
  struct Gap {
    ObjectName last;     // that is missing; if the gap is not certain, the first one behind it
    uint64_t after = 0;  // the last number that was read of this series
    bool certain = true;
  };
  struct Step {
    std::vector<Gap> gaps;  // before the lines
    std::string damaged;    // the path of a skipped object
  };

  CategoryReader(Session& session, const std::string& category, Position from, Range range);

  /// Begins a round through the bucket. Errors here and below: those of Session.
  Result<> begin_round();
  /// Moves a reader without a position to just before the oldest objects. Call after begin_round().
  Result<> place();
  /// Replaces `lines` with those of the next object. Returns nullopt at the end of the round.
  Result<std::optional<Step>> next(std::string& lines);
  const Position& position() const { return position_; }

 private:
  struct Listed {
    ObjectName name;
    WallTime stored;
  };
  Result<> list_day(Day day);
  Result<> list_series(Day day, const std::string& folder);
  Result<bool> exists(const ObjectName& name);
  Result<> check_beginning(const ObjectName& name, const http::Response& object, Step& step);

  Session& session_;
  const std::string folder_;
  const Range range_;
  Position position_;
  bool unplaced_;  // the reader has no position yet, so it begins at the oldest objects
  /// On the day of these objects: the nodes with a series so far. Deletions before their first one are no gap.
  std::optional<std::set<std::string>> placed_;
  std::set<Day> days_;          // of this round, that are not listed yet
  Day oldest_{};                // of this round
  Day open_{};                  // the first day that may have objects which this round does not return
  std::optional<Day> current_;  // of `objects_`
  std::deque<Listed> objects_;
};

}  // namespace ph::bucket

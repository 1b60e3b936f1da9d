// CategoryReader: returns the objects of a category that a position does not cover, from all writers, and finds those
// that are missing (core/bucket/docs). The objects of a day come by their time of storage, and each series in order.
// It reads both layouts: a day has the series of both.
//
// Memory: the numbers of the unread objects of one day, and that of ObjectLines.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/bucket/position.h"
#include "host/bucket/object_lines.h"
#include "host/bucket/session.h"

namespace ph::bucket {

class CategoryReader {
 public:
  static constexpr size_t kSeriesMax = 100'000;  // of a day; more, or more objects than Session::kListedMax: it fails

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
    std::string archived;   // the path of the object of a gap, if it exists but must be restored first
  };

  CategoryReader(Session& session, const std::string& category, Position from, Range range);

  /// Begins a round through the bucket. Errors here and below: those of Session.
  Result<> begin_round();
  /// Moves a reader without a position to just before the oldest objects. Call after begin_round().
  Result<> place();
  /// Replaces `lines` with the next batch, which is of one object. Returns nullopt at the end of the round.
  Result<std::optional<Step>> next(std::string& lines);
  const Position& position() const { return position_; }
  /// Returns true if no round has found a folder in the category.
  bool found_nothing() const { return found_nothing_; }
  /// Returns the folder that the credentials may not list, and whose objects are left out; usually empty.
  const std::string& denied_folder() const { return denied_folder_; }

 private:
  struct Listed {
    const ObjectName* series;  // in `series_`
    uint64_t sequence;
    WallTime stored;
  };
  Result<> list_days(Layout layout);
  Result<> list_next_day();
  Result<std::set<std::string>> list_writers(Day day, Layout layout);
  Result<> list_series(ObjectName read);
  std::unexpected<Error> too_many(Day day, Layout layout) const;
  Result<> open_next(Step& step);
  Result<bool> exists(const ObjectName& name);
  Result<> check_beginning(const ObjectName& name, Step& step);

  Session& session_;
  const std::string category_;
  const Range range_;
  Position position_;
  bool unplaced_;  // the reader has no position yet, so it begins at the oldest objects
  /// On the day of these objects: the nodes with a series so far. Deletions before their first one are no gap.
  std::optional<std::set<std::string>> placed_;
  std::map<Day, std::set<Layout>> days_;  // of this round, that are not listed yet
  Day oldest_{};                          // of this round
  Day open_{};                            // the first day that may have objects which this round does not return
  std::optional<Day> current_;            // of `objects_`
  std::deque<ObjectName> series_;         // of that day, once for each suffix
  std::deque<Listed> objects_;
  std::unique_ptr<ObjectLines> object_;                              // that has more batches
  ObjectName reading_;                                               // its name
  std::map<std::string, std::pair<Day, std::string>> first_series_;  // of each node in the listed days
  bool series_vanished_ = false;                                     // of the position, in one of these days
  std::string denied_folder_;
  bool found_nothing_ = true;
};

}  // namespace ph::bucket

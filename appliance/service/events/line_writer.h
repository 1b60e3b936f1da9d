// LineWriter: stores the lines of all tables [[input]] in the logs of their routes, or in the files. It belongs to one
// version of the routes. Event plane's loop.
//
// Each category has a stream of its own, so that its positions have no holes, and receivers remember them as one range.
//
// Store keys: c/input and c/input/<route> (intake_totals.h). They name no input, so a new name changes no total.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "core/intake/lines.h"
#include "service/events/category_filters.h"
#include "service/events/input.h"

namespace ph::relay {

using intake::Lines;

class LineWriter {
 public:
  /// Why lines of a category cannot be written.
  struct Obstacle {
    std::string reason;
    bool permanent = false;  // waiting does not help
  };

  struct Refused {
    Lines lines;
    std::string reason;
  };

  /// Counts a category of the files for the sender that brings it. Returns false if the sender has used up its share of
  /// receiver.categories_max. `logged`: the lines reach the files through a log.
  using TakeShare = std::function<bool(const std::string& sender, const std::string& category, bool logged)>;

  /// `take_share` is null on a node without files.
  LineWriter(const InputContext& context, TakeShare take_share);
  ~LineWriter() { *alive_ = false; }
  /// Reads the counters. Errors: of the store.
  Result<> load() { return totals_.load(store_); }

  /// A new category counts for `sender`, unless that is empty.
  std::optional<Obstacle> obstacle(const std::string& category, const std::string& sender = {});
  /// Commits filtered lines together with `entries`. Requires that their categories have no obstacle.
  /// `done` runs when all copies are durable, which may be after the end of this object. After an error no line is
  /// stored. With commit::Sync::later, `done` may precede the sync.
  void write(const std::vector<Lines>& lines, port::WriteBatch entries, std::function<void(const Result<>&)> done,
             commit::Sync sync);

  /// Stores filtered lines as dead letters for each target of their route. `done` runs as that of write().
  void write_dead_letters(const std::vector<Refused>& refused, std::function<void(const Result<>&)> done);

  const std::shared_ptr<CategoryFilters>& category_filters() const { return category_filters_; }
  const IntakeTotals& totals() const { return totals_; }

 private:
  struct Stream {
    StreamId id;
    uint64_t end = 0;
  };
  event::Block make_block(const Lines& lines, const std::string& source);
  void add_letters(const Refused& refused, std::vector<port::DeadLetter>& to);

  const NodeId self_;
  const std::vector<IntakeRoute> routes_;
  const std::function<size_t(std::string_view category)> route_of_;
  const std::function<bool()> room_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  chunk::FilesSink* const files_;
  EntryFilters& filters_;
  const std::shared_ptr<CategoryFilters> category_filters_;
  const settings::Settings& settings_;
  port::DiskQueue& disk_;
  port::DeadLetters& dead_letters_;
  const TakeShare take_share_;
  IntakeTotals totals_;
  std::unordered_map<std::string, Stream> streams_;  // by category; all begin anew at limits::kCategoriesMax
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

// StoredSizes: the sizes of the files that exist, for retention and quotas. It scans a few directories with each group,
// and removes closed chunks that exceed a limit. Owned by the files sink, on the event plane's loop; run() is for the
// disk thread.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string_view>
#include <vector>

#include "port/files.h"
#include "port/loop.h"
#include "store/chunk/categories.h"
#include "store/chunk/category.h"
#include "store/chunk/retention.h"
#include "store/chunk/sink_totals.h"

namespace ph::chunk {

/// The scans and removals of one group.
struct ScanWork {
  struct Scan {
    Category* category = nullptr;
    std::optional<Position> needed = {};
    Result<Holding> found = {};
  };
  struct Removal {
    Category* category = nullptr;
    ClosedChunk chunk;
    bool done = false;
  };
  std::vector<Scan> scans;
  std::vector<Removal> removals;
  Removed over_max;  // by removals
  AgeClock ages;

  /// Adds the removed chunks to `to`.
  void count_removed(Totals& to) const;
};

class StoredSizes {
 public:
  /// `due` runs when there is work for the next group.
  StoredSizes(const FilesSinkOptions& options, const Categories& categories, port::Loop& loop, port::Files& files,
              std::function<void()> due);

  /// Begins a round of scans. Further rounds follow.
  void begin_round();
  /// Returns false if no setting needs the sizes.
  bool needed() const;
  /// Returns true if no scan or removal waits.
  bool idle() const { return to_scan_.empty() && to_remove_.empty(); }
  ScanWork next_work();
  void run(ScanWork& work);
  /// `ran`: run() was called for the work.
  void finished(ScanWork& work, bool ran);

  /// The pending bytes of a category grew.
  void appended(Category& c, uint64_t bytes);
  /// The group with these bytes ended.
  void written(Category& c, uint64_t bytes, bool durable);
  /// Files of this size were removed by other programs.
  void forget(uint64_t bytes) { stored_bytes_ -= bytes; }
  uint64_t bytes() const { return stored_bytes_; }

  /// Returns the quota that is used up; empty if there is none.
  std::string_view used_up(const Category& c, Planned planned = {}) const;
  std::string_view all_used_up(Planned planned = {}) const;
  void add_used_up(std::vector<BlockedCategory>& to) const;

 private:
  bool watched(const Category& c) const;
  void scan(ScanWork::Scan& scan, const AgeClock& ages);
  void report_deleted(ScanWork& work) const;
  void end_round();

  const FilesSinkOptions& options_;
  const Categories& categories_;
  port::Files& files_;
  port::Loop& loop_;
  std::function<void()> due_;
  Retention retention_;
  AgeClock ages_;
  std::deque<Category*> to_scan_;
  std::deque<ScanWork::Removal> to_remove_;
  bool scanning_ = false;      // between begin_round() and end_round()
  bool removed_all_ = true;    // no file is left that a rule requires to remove
  uint64_t stored_bytes_ = 0;  // of all categories' files
  uint64_t promised_bytes_ = 0;
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::chunk

// StoredSizes: the sizes of the files that exist, for retention and quotas. It examines a limited number of files with
// each group, and removes closed chunks that exceed a limit. Owned by the files sink, on the event plane's loop; run()
// is for the disk thread.
//
// A round scans each category, then removes chunks for the limits of all, and then previews the removals that wait for
// a higher data level (reserve_rule.h).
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
#include "store/chunk/reserve_rule.h"
#include "store/chunk/retention.h"
#include "store/chunk/sink_totals.h"

namespace ph::chunk {

/// The work of one group: scans of single categories, removals for the limits of all, or a step of a preview.
struct ScanWork {
  struct Scan {
    Category* category = nullptr;
    KeepRule rule;
    std::optional<Result<Holding>> found = {};  // nullopt: the group did not get to it
    Deletions deleted = {};
  };
  struct Removal {
    Category* category = nullptr;
    KeepRule rule;
    Holding holding;
    Usage freed = {};
    Usage freed_for_space = {};  // the part of it that no `retain_size` has asked for
    Deletions deleted = {};
  };
  std::vector<Scan> scans;
  std::vector<Removal> removals;
  RemovalPreview* preview = nullptr;
  Usage excess;  // that the removals have to free: `bytes` for receiver.retain_size, the others for the reserve
  uint64_t over_size = 0;  // bytes by which the closed chunks exceed receiver.retain_size, with the spared ones
  AgeClock ages;
  bool ran = false;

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
  /// Returns true if no scan, removal or preview waits.
  bool idle() const { return to_scan_.empty() && excess_ == Usage{} && !previewing_; }
  ScanWork next_work();
  void run(ScanWork& work);
  void finished(ScanWork& work);

  /// The pending bytes of a category grew.
  void appended(Category& c, uint64_t bytes);
  /// The group with these bytes of lines and of context ended.
  void written(Category& c, uint64_t bytes, uint64_t context_bytes, bool durable);
  /// Files of this size were removed by other programs.
  void forget(uint64_t bytes) { stored_bytes_ -= bytes; }
  uint64_t bytes() const { return stored_bytes_; }
  uint64_t chunks() const { return chunks_; }
  const Usage& removable() const { return removable_; }
  /// Returns the number of chunks that were deleted at the disk reserve.
  uint64_t deleted_for_space() const { return deleted_for_space_; }
  ReservePreview preview() const;

  /// Returns the quota that is used up; empty if there is none.
  std::string_view used_up(const Category& c, Planned planned = {}) const;
  std::string_view all_used_up(Planned planned = {}) const;
  void add_used_up(std::vector<BlockedCategory>& to) const;

 private:
  bool watched(const Category& c) const;
  KeepRule rule_of(const Category& c) const;
  bool has_size_rule(const Category& c) const { return options_.retain_size || c.options->retain_size; }
  bool can_give_up_chunks(const Category& c) const { return has_size_rule(c) && c.holding.oldest_ns; }
  Result<Holding> scan(ScanWork::Scan& scan, const AgeClock& ages, int64_t& budget);
  void remove_oldest(ScanWork& work);
  void report(const Category& c, const Deletions& deleted) const;
  void set_holding(Category& c, const Holding& holding);
  void count_removals(ScanWork::Removal& removal);
  Usage removable_by_size() const;
  uint64_t over_size() const;
  Usage deletable(const Category& c, DataLevel level, uint64_t over_size) const;
  Usage deletable(DataLevel level) const;
  Usage excess() const;
  Usage excess_after_finalizing(const Usage& now, const Usage& then) const;
  bool may_delete_more_after_finalizing() const;
  void begin_preview();
  uint64_t bytes_until_shortage() const;
  void end_round();

  const FilesSinkOptions& options_;
  const Categories& categories_;
  port::Files& files_;
  port::Loop& loop_;
  std::function<void()> due_;
  AgeClock ages_;
  std::deque<Category*> to_scan_;
  Usage excess_;               // that is still to be removed in this round
  bool working_ = false;       // a group has work of this object
  uint64_t chunks_ = 0;        // closed ones, as of the last round
  Usage removable_;            // likewise
  uint64_t stored_bytes_ = 0;  // of all categories' files
  uint64_t promised_bytes_ = 0;
  uint64_t deleted_for_space_ = 0;
  uint64_t bytes_until_round_ = UINT64_MAX;  // that may be written before the next round; UINT64_MAX during a round
  bool recovering_all_ = false;              // the recovery of each category had begun when the last round ended
  bool scanned_ = false;                     // the removable chunks of all categories are known
  std::unique_ptr<RemovalPreview> previewing_;
  ReservePreview preview_;
  Usage previewed_excess_;  // that preview_ is for
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::chunk

#include "store/chunk/stored_sizes.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/release_features.h"
#include "store/chunk/consumers.h"

namespace ph::chunk {
namespace {

constexpr Duration kRoundEvery = std::chrono::seconds(10);  // of each category with retention or a quota
constexpr Duration kRoundSoon = std::chrono::seconds(1);    // while a quota is used up
constexpr size_t kScansPerGroup = 64;
constexpr int64_t kFilesPerGroup = 512;  // examined; the lines of the group wait for that
constexpr std::string_view kOneUsedUp = "quota exceeded";
constexpr std::string_view kAllUsedUp = "quota of all received files exceeded";

/// Returns the bytes of a category's newest chunks that stay for a consumer even on a short disk. Release 0.4.0 kept
/// 1 GiB, and an upgrade deletes no stored data.
uint64_t needed_min(DataLevel level) {
  return level_has(level, ReleaseFeature::retention_of_unconfirmed) ? 0 : uint64_t{1} << 30;
}

void add(Removed& sum, const Removed& more) {
  sum.chunks += more.chunks;
  sum.bytes += more.bytes;
}

}  // namespace

void ScanWork::count_removed(Totals& to) const {
  for (const Removal& r : removals) {
    add(to.expired, r.deleted.expired);
    add(to.over_max, r.deleted.over_max);
  }
  for (const Scan& s : scans) {
    add(to.expired, s.deleted.expired);
    add(to.over_max, s.deleted.over_max);
  }
}

StoredSizes::StoredSizes(const FilesSinkOptions& options, const Categories& categories, port::Loop& loop,
                         port::Files& files, std::function<void()> due)
    : options_(options),
      categories_(categories),
      files_(files),
      loop_(loop),
      due_(std::move(due)),
      timer_(loop.make_timer()) {}

bool StoredSizes::needed() const {
  return options_.retain_age || options_.retain_size || options_.quota ||
         std::ranges::any_of(options_.categories,
                             [](const CategoryOptions& o) { return o.retain_age || o.retain_size || o.quota; });
}

bool StoredSizes::watched(const Category& c) const {
  const CategoryOptions& o = *c.options;
  return o.retain_age || o.retain_size || o.quota || options_.retain_age || options_.retain_size || options_.quota;
}

// --- scans

void StoredSizes::begin_round() {
  if (!needed()) return;
  timer_->cancel();
  bytes_until_round_ = UINT64_MAX;
  ages_.tick(loop_.now(), loop_.wall_now());
  for (const auto& [name, c] : categories_.all())
    if (watched(*c) && !c->unread) to_scan_.push_back(c.get());
  if (to_scan_.empty()) return end_round();
  due_();
}

KeepRule StoredSizes::rule_of(const Category& c) const {
  KeepRule rule{c.options->retain_age ? c.options->retain_age : options_.retain_age};
  if (c.options->retain_size) rule.max = c.options->retain_size->value;
  if (options_.consumers) rule.needed = options_.consumers->first_needed(c.chunks.name);
  if (options_.consumer_lag_max) rule.needed_max = options_.consumer_lag_max->value;
  rule.needed_min = needed_min(options_.data_level());
  rule.counts_context = level_has(options_.data_level(), ReleaseFeature::context_in_limits);
  if (!used_up(c).empty()) rule.recounted = kFilesPerGroup;  // events wait for the deletion of any chunk
  return rule;
}

ScanWork StoredSizes::next_work() {
  ScanWork work;
  if (idle() || std::exchange(working_, true)) return work;
  work.ages = ages_;
  for (size_t n = 0; n < std::min(kScansPerGroup, to_scan_.size()); ++n)
    work.scans.push_back({to_scan_[n], rule_of(*to_scan_[n])});
  work.preview = previewing_.get();
  if (!work.scans.empty() || work.preview) return work;
  work.excess = excess_;
  work.over_size = over_size();
  for (const auto& [name, c] : categories_.all())
    if (can_give_up_chunks(*c) || c->holding.spared.oldest_ns)
      work.removals.push_back({c.get(), rule_of(*c), c->holding});
  PH_ASSERT(!work.removals.empty(), "an excess consists of removable or spared chunks");
  return work;
}

void StoredSizes::run(ScanWork& work) {
  work.ran = true;
  int64_t budget = kFilesPerGroup;
  for (ScanWork::Scan& s : work.scans)
    if (budget > 0) s.found = scan(s, work.ages, budget);
  if (!work.removals.empty()) remove_oldest(work);
  if (work.preview) work.preview->step(files_, budget);
}

Result<Holding> StoredSizes::scan(ScanWork::Scan& scan, const AgeClock& ages, int64_t& budget) {
  Category& c = *scan.category;
  if (std::exchange(c.chunks.context.in_limits, scan.rule.counts_context) != scan.rule.counts_context) c.index = {};
  Holding found;
  const auto directory = c.has_chunks() ? files_.open_directory(c.chunks.path) : fail(port::file_errors::not_found);
  if (directory) {
    PH_ASSIGN(found, Retention(**directory, c.chunks, c.index, scan.rule, scan.deleted).look(ages, budget));
  } else if (directory.error().code == port::file_errors::not_found) {
    c.index = {};
  } else {
    return std::unexpected(directory.error());
  }
  if (c.options->mode != FileMode::plain) return found;
  if (auto stat = files_.stat(c.plain.path()); stat && *stat) found.bytes += (*stat)->size;
  return found;
}

/// Removes the oldest chunks of all categories. A spared chunk takes its turn only for the reserve, and only if a limit
/// would have deleted it without its consumer.
void StoredSizes::remove_oldest(ScanWork& work) {
  static constexpr int64_t kNoChunk = INT64_MAX;
  const auto age = [&work](const ScanWork::Removal& r) {
    const Spared& spared = r.holding.spared;
    const bool may_go = work.excess.bytes == 0 && (spared.overdue || work.over_size > 0);
    return r.holding.oldest_ns.value_or(may_go ? spared.oldest_ns.value_or(kNoChunk) : kNoChunk);
  };
  const auto exhausted = [&] {
    return std::ranges::all_of(work.removals, [&](const auto& each) { return age(each) == kNoChunk; });
  };
  if (exhausted()) work.excess = {};
  for (int64_t budget = kFilesPerGroup; budget > 0 && work.excess != Usage{}; budget -= Retention::kUnlinkCost) {
    ScanWork::Removal& r = *std::ranges::min_element(work.removals, {}, age);
    Category& c = *r.category;
    const bool spared = !r.holding.oldest_ns;
    Usage freed;
    if (const auto directory = files_.open_directory(c.chunks.path)) {
      Retention retention(**directory, c.chunks, c.index, r.rule, r.deleted);
      freed = (spared ? retention.remove_spared(r.holding, work.ages) : retention.remove_oldest(r.holding, work.ages))
                  .value_or(Usage{});
    }
    r.freed += freed;
    if (work.excess.bytes == 0 && !spared) r.freed_for_space += freed;
    work.excess -= freed;
    work.over_size -= std::min(work.over_size, freed.bytes);
    if (freed.chunks == 0) {
      r.holding.oldest_ns.reset();
      r.holding.spared.oldest_ns.reset();
    }
    // If removable chunks remain, another program is deleting them, or they cannot be deleted. If spared ones remain,
    // they are within the limits. The excess has counted on both, and others must not go instead.
    if (!r.holding.oldest_ns) work.excess -= std::exchange(r.holding.removable, {});
    if (spared && age(r) == kNoChunk) work.excess -= r.holding.spared.usage;
    if (exhausted()) work.excess = {};
  }
}

void StoredSizes::report(const Category& c, const Deletions& deleted) const {
  if (!options_.consumers) return;
  for (const Position& end : deleted.ends) options_.consumers->chunk_deleted(c.chunks.name, end);
}

void StoredSizes::set_holding(Category& c, const Holding& holding) {
  c.holding = holding;
  // An incomplete scan may not have seen the latest writes.
  const uint64_t bytes = holding.complete ? holding.bytes : std::max(holding.bytes, c.stored_bytes);
  stored_bytes_ += bytes - c.stored_bytes;  // relative to the last scan, so the sum never becomes negative
  c.stored_bytes = bytes;
}

void StoredSizes::count_removals(ScanWork::Removal& removal) {
  Category& c = *removal.category;
  report(c, removal.deleted);
  removal.holding.bytes = c.stored_bytes - std::min(c.stored_bytes, removal.freed.bytes);
  removal.holding.chunks -= std::min(removal.holding.chunks, removal.freed.chunks);
  set_holding(c, removal.holding);
  const Usage& early = removal.freed_for_space;
  if (early.chunks == 0) return;
  deleted_for_space_ += early.chunks;
  log_warn("chunks_deleted_for_space", {{"category", c.chunks.name}, {"chunks", early.chunks}, {"bytes", early.bytes}});
}

void StoredSizes::finished(ScanWork& work) {
  if (work.scans.empty() && work.removals.empty() && !work.preview) return;
  working_ = false;
  for (const ScanWork::Scan& s : work.scans) {
    if (!s.found) break;
    Category& c = *s.category;
    report(c, s.deleted);
    if (*s.found) set_holding(c, **s.found);
    if (*s.found && !c.holding.complete) break;
    if (!*s.found)
      log_warn("category_not_looked_at", {{"category", c.chunks.name}, {"error", s.found->error().to_string()}});
    to_scan_.pop_front();
  }
  for (ScanWork::Removal& r : work.removals) count_removals(r);
  excess_ = !work.scans.empty() && to_scan_.empty() ? excess() : work.excess;
  if (idle()) {
    begin_preview();
  } else if (previewing_ && previewing_->done()) {
    preview_ = previewing_->result();
    previewing_.reset();
  }
  if (idle()) return end_round();
  // Without its file system a group ends at once, and the next one would follow without a pause.
  work.ran ? due_() : timer_->start(kRoundSoon, [this] { due_(); });
}

Usage StoredSizes::removable_by_size() const {
  Usage removable;
  for (const auto& [name, c] : categories_.all())
    if (can_give_up_chunks(*c)) removable += c->holding.removable;
  return removable;
}

uint64_t StoredSizes::over_size() const {
  if (!options_.retain_size) return 0;
  uint64_t bytes = 0;
  for (const auto& [name, c] : categories_.all()) bytes += c->holding.removable.bytes + c->holding.spared.usage.bytes;
  return bytes - std::min(bytes, options_.retain_size->value);
}

/// Returns the most that a category can give up for the reserve. If a limit covers its first spared chunk, all spared
/// ones count, because only a search would find the last one that it covers.
Usage StoredSizes::deletable(const Category& c, DataLevel level, uint64_t over_size) const {
  const Spared& spared = c.holding.spared;
  if (!can_give_up_chunks(c) && !spared.oldest_ns) return {};
  Usage out = c.holding.removable;
  if ((spared.overdue || over_size > 0) && c.holding.bytes > needed_min(level)) out += spared.usage;
  return out;
}

Usage StoredSizes::deletable(DataLevel level) const {
  const uint64_t over = over_size();
  Usage out;
  for (const auto& [name, c] : categories_.all()) out += deletable(*c, level, over);
  return out;
}

/// Returns how much the oldest chunks of all categories exceed the total size, and the room at the disk reserve.
Usage StoredSizes::excess() const {
  const DataLevel level = options_.data_level();
  const Usage most = deletable(level);
  Usage out;
  if (most.chunks == 0) return out;
  if (const auto space = files_.space(options_.dir); space && options_.reserve)
    out = excess_at_reserve(*options_.reserve, *space, most, level);
  const uint64_t removable = removable_by_size().bytes;
  if (options_.retain_size) out.bytes = removable - std::min(removable, options_.retain_size->value);
  return out;
}

bool StoredSizes::may_delete_more_after_finalizing() const {
  const DataLevel level = options_.data_level();
  const bool spares = options_.consumers && !options_.consumers->all().empty() && !options_.consumer_lag_max;
  return options_.reserve && (!level_has(level, ReleaseFeature::retention_for_space) ||
                              (spares && !level_has(level, ReleaseFeature::retention_of_unconfirmed)));
}

/// Returns the excess that only a higher data level has, from the deletable chunks at both levels.
Usage StoredSizes::excess_after_finalizing(const Usage& now, const Usage& then) const {
  if (!may_delete_more_after_finalizing()) return {};
  const auto space = files_.space(options_.dir);
  if (!space) return {};
  Usage out = excess_at_reserve(*options_.reserve, *space, then, kCurrentLevel);
  out -= excess_at_reserve(*options_.reserve, *space, now, options_.data_level());
  return out;
}

void StoredSizes::begin_preview() {
  const Usage waiting = excess_after_finalizing(deletable(options_.data_level()), deletable(kCurrentLevel));
  // A full disk stays as it is for days, and must not cost the same search in each round.
  if (std::exchange(previewed_excess_, waiting) == waiting && !preview_.categories.empty()) return;
  if (waiting == Usage{}) {
    preview_ = {};
    return;
  }
  const uint64_t over = over_size();
  std::vector<RemovalPreview::Candidate> candidates;
  for (const auto& [name, c] : categories_.all())
    if (const uint64_t chunks = deletable(*c, kCurrentLevel, over).chunks; chunks > 0)
      candidates.push_back({c.get(), chunks});
  previewing_ = std::make_unique<RemovalPreview>(waiting, std::move(candidates));
}

/// "Nothing would be deleted" must not be the answer merely because the node has just started, or because the disk has
/// become short since the last round.
ReservePreview StoredSizes::preview() const {
  constexpr Usage kUnknown{.chunks = uint64_t{1} << 60, .disk = uint64_t{1} << 60};
  if (!needed()) return {};
  const Usage waiting = scanned_ ? excess_after_finalizing(deletable(options_.data_level()), deletable(kCurrentLevel))
                                 : excess_after_finalizing({}, kUnknown);
  if (waiting == Usage{}) return {};
  ReservePreview out = preview_;
  out.counting = out.categories.empty();
  return out;
}

/// Returns the bytes after which the reserve needs the next round. With the timer alone, a fast sender would fill the
/// margin within a second, and then wait for the other nine.
uint64_t StoredSizes::bytes_until_shortage() const {
  if (!options_.reserve || !level_has(options_.data_level(), ReleaseFeature::retention_for_space) ||
      deletable(options_.data_level()).chunks == 0)
    return UINT64_MAX;
  const auto space = files_.space(options_.dir);
  if (!space) return UINT64_MAX;
  const uint64_t reserve = options_.reserve->reserve_of(*space);
  return std::max(space->available - std::min(space->available, 2 * reserve), reserve / 4);
}

void StoredSizes::end_round() {
  bool used = false;
  chunks_ = 0;
  removable_ = {};
  for (const auto& [name, c] : categories_.all()) {
    chunks_ += c->holding.chunks;
    removable_ += c->holding.removable;
    used = used || !used_up(*c).empty();
  }
  // A scan finds no removable chunk before the recovery of its category, so the first round after a start is blind.
  scanned_ = std::exchange(recovering_all_, categories_.all_taken());
  bytes_until_round_ = bytes_until_shortage();
  timer_->start(used ? kRoundSoon : kRoundEvery, [this] { begin_round(); });
}

// --- quotas

void StoredSizes::appended(Category& c, uint64_t bytes) {
  c.promised_bytes += bytes;
  promised_bytes_ += bytes;
}

void StoredSizes::written(Category& c, uint64_t bytes, uint64_t context_bytes, bool durable) {
  c.promised_bytes -= bytes;
  promised_bytes_ -= bytes;
  if (!durable) return;
  const bool counts_context = level_has(options_.data_level(), ReleaseFeature::context_in_limits);
  const uint64_t counted = bytes + (counts_context ? context_bytes : 0);
  c.stored_bytes += counted;
  stored_bytes_ += counted;
  if (bytes_until_round_ == UINT64_MAX) return;
  bytes_until_round_ -= std::min(bytes_until_round_, bytes + context_bytes);
  if (bytes_until_round_ > 0) return;
  bytes_until_round_ = UINT64_MAX;
  timer_->start(Duration::zero(), [this] { begin_round(); });
}

std::string_view StoredSizes::used_up(const Category& c, Planned planned) const {
  const uint64_t own = c.stored_bytes + c.promised_bytes + planned.category;
  if (c.options->quota && own >= c.options->quota->value) return kOneUsedUp;
  return all_used_up(planned);
}

std::string_view StoredSizes::all_used_up(Planned planned) const {
  const uint64_t all = stored_bytes_ + promised_bytes_ + planned.all;
  return options_.quota && all >= options_.quota->value ? kAllUsedUp : std::string_view();
}

void StoredSizes::add_used_up(std::vector<BlockedCategory>& to) const {
  const std::string then = options_.on_quota == OnQuota::block ? ": events wait until there is room"
                                                               : ": events go to their senders' dead letters";
  if (options_.quota && stored_bytes_ >= options_.quota->value)
    to.push_back({"quota_used_up", options_.dir, std::string(kAllUsedUp) + then});
  for (const auto& [name, c] : categories_.all())
    if (c->options->quota && c->stored_bytes >= c->options->quota->value)
      to.push_back({"quota_used_up", c->path(), std::string(kOneUsedUp) + then});
}

}  // namespace ph::chunk

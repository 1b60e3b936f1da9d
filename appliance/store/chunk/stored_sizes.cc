#include "store/chunk/stored_sizes.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "store/chunk/consumers.h"

namespace ph::chunk {
namespace {

constexpr Duration kRoundEvery = std::chrono::seconds(10);  // of each category with retention or a quota
constexpr Duration kRoundSoon = std::chrono::seconds(1);    // while a quota is used up
constexpr size_t kScansPerGroup = 64;
constexpr int64_t kFilesPerGroup = 512;  // examined; the lines of the group wait for that
// It deletes for inodes only while chunks have this part of all: other files must not cost a node all of its chunks.
constexpr uint64_t kInodeShare = 10;
constexpr std::string_view kOneUsedUp = "quota exceeded";
constexpr std::string_view kAllUsedUp = "quota of all received files exceeded";

void add(Removed& sum, const Removed& more) {
  sum.chunks += more.chunks;
  sum.bytes += more.bytes;
}

/// Returns the number of inodes that retention has to free, and the number of all.
std::pair<uint64_t, uint64_t> missing_inodes(port::Files& files, const std::string& directory) {
  const port::DiskSpace space = files.space(directory).value_or(port::DiskSpace{});
  const uint64_t wanted = kInodeReserves * commit::DiskReserve::inodes_of(space);
  return {wanted - std::min(wanted, space.inodes_available), space.inodes};
}

}  // namespace

void ScanWork::count_removed(Totals& to) const {
  for (const Removal& r : removals) add(to.over_max, r.deleted.over_max);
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
  ages_.tick(loop_.now(), loop_.wall_now());
  for (const auto& [name, c] : categories_.all())
    if (watched(*c) && !c->unread) to_scan_.push_back(c.get());
  if (to_scan_.empty()) return timer_->start(kRoundEvery, [this] { begin_round(); });
  due_();
}

KeepRule StoredSizes::rule_of(const Category& c) const {
  KeepRule rule{c.options->retain_age ? c.options->retain_age : options_.retain_age};
  if (c.options->retain_size) rule.max = c.options->retain_size->value;
  if (options_.consumers) rule.needed = options_.consumers->first_needed(c.chunks.name);
  rule.needed_max = options_.consumer_lag_max.value;
  if (!used_up(c).empty()) rule.recounted = kFilesPerGroup;  // events wait for the deletion of any chunk
  return rule;
}

ScanWork StoredSizes::next_work() {
  ScanWork work;
  if (idle() || std::exchange(working_, true)) return work;
  work.ages = ages_;
  for (size_t n = 0; n < std::min(kScansPerGroup, to_scan_.size()); ++n)
    work.scans.push_back({to_scan_[n], rule_of(*to_scan_[n])});
  if (!work.scans.empty()) return work;
  work.excess = excess_;
  for (const auto& [name, c] : categories_.all())
    if (has_size_rule(*c) && c->holding.oldest_ns) work.removals.push_back({c.get(), rule_of(*c), c->holding});
  PH_ASSERT(!work.removals.empty(), "an excess consists of removable chunks");
  return work;
}

void StoredSizes::run(ScanWork& work) {
  work.ran = true;
  int64_t budget = kFilesPerGroup;
  for (ScanWork::Scan& s : work.scans)
    if (budget > 0) s.found = scan(s, work.ages, budget);
  if (!work.removals.empty()) remove_oldest(work);
}

Result<Holding> StoredSizes::scan(ScanWork::Scan& scan, const AgeClock& ages, int64_t& budget) {
  Category& c = *scan.category;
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

/// Removes the oldest chunks of all categories.
void StoredSizes::remove_oldest(ScanWork& work) {
  const auto age = [](const ScanWork::Removal& r) { return r.holding.oldest_ns.value_or(INT64_MAX); };
  for (int64_t budget = kFilesPerGroup; budget > 0 && work.excess != Usage{}; budget -= Retention::kUnlinkCost) {
    ScanWork::Removal& r = *std::ranges::min_element(work.removals, {}, age);
    Category& c = *r.category;
    const auto directory = files_.open_directory(c.chunks.path);
    const Usage freed =
        directory
            ? Retention(**directory, c.chunks, c.index, r.rule, r.deleted).remove_oldest(r.holding).value_or(Usage{})
            : Usage{};
    r.freed += freed;
    work.excess -= freed;
    if (freed.chunks > 0 && r.holding.oldest_ns) continue;
    // If chunks remain, another program is deleting them, or they cannot be deleted. Others must not go instead.
    r.holding.oldest_ns.reset();
    work.excess -= std::exchange(r.holding.removable, {});
    if (std::ranges::none_of(work.removals, [](const auto& each) { return each.holding.oldest_ns.has_value(); }))
      work.excess = {};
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

void StoredSizes::finished(ScanWork& work) {
  if (work.scans.empty() && work.removals.empty()) return;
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
  for (ScanWork::Removal& r : work.removals) {
    report(*r.category, r.deleted);
    r.holding.bytes = r.category->stored_bytes - std::min(r.category->stored_bytes, r.freed.disk);
    r.holding.chunks -= std::min(r.holding.chunks, r.freed.chunks);
    set_holding(*r.category, r.holding);
  }
  excess_ = !work.scans.empty() && to_scan_.empty() ? excess() : work.excess;
  if (idle()) return end_round();
  // Without its file system a group ends at once, and the next one would follow without a pause.
  work.ran ? due_() : timer_->start(kRoundSoon, [this] { due_(); });
}

/// Returns how much the oldest chunks of all categories exceed the total size, or the inodes of the file system.
Usage StoredSizes::excess() const {
  Usage removable, out;
  for (const auto& [name, c] : categories_.all())
    if (has_size_rule(*c) && c->holding.oldest_ns) removable += c->holding.removable;
  if (removable.chunks == 0) return out;
  if (options_.retain_size) out.disk = removable.disk - std::min(removable.disk, options_.retain_size->value);
  const auto [missing, inodes] = missing_inodes(files_, options_.dir);
  out.chunks = std::min(missing, removable.chunks - std::min(removable.chunks, inodes / kInodeShare));
  return out;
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
  timer_->start(used ? kRoundSoon : kRoundEvery, [this] { begin_round(); });
}

// --- quotas

void StoredSizes::appended(Category& c, uint64_t bytes) {
  c.promised_bytes += bytes;
  promised_bytes_ += bytes;
}

void StoredSizes::written(Category& c, uint64_t bytes, bool durable) {
  c.promised_bytes -= bytes;
  promised_bytes_ -= bytes;
  if (!durable) return;
  c.stored_bytes += bytes;
  stored_bytes_ += bytes;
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

#include "store/chunk/stored_sizes.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "store/chunk/consumers.h"

namespace ph::chunk {
namespace {

constexpr Duration kRoundEvery = std::chrono::seconds(10);  // of each category with retention or a quota
constexpr Duration kRoundSoon = std::chrono::seconds(1);    // while a quota is used up, or there is more to remove
constexpr size_t kScansPerGroup = 64;
constexpr size_t kRemovalsPerGroup = 256;
constexpr std::string_view kOneUsedUp = "quota exceeded";
constexpr std::string_view kAllUsedUp = "quota of all received files exceeded";

void add(Removed& sum, const Removed& more) {
  sum.chunks += more.chunks;
  sum.bytes += more.bytes;
}

}  // namespace

void ScanWork::count_removed(Totals& to) const {
  add(to.over_max, over_max);
  for (const Scan& s : scans) {
    if (!s.found) continue;
    add(to.expired, s.found->expired);
    add(to.over_max, s.found->over_max);
  }
}

StoredSizes::StoredSizes(const FilesSinkOptions& options, const Categories& categories, port::Loop& loop,
                         port::Files& files, std::function<void()> due)
    : options_(options),
      categories_(categories),
      files_(files),
      loop_(loop),
      due_(std::move(due)),
      retention_(files),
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
  scanning_ = true;
  removed_all_ = true;
  due_();
}

ScanWork StoredSizes::next_work() {
  ScanWork work;
  work.ages = ages_;
  for (size_t n = 0; n < kScansPerGroup && !to_scan_.empty(); ++n) {
    work.scans.push_back({to_scan_.front()});
    if (options_.consumers) work.scans.back().needed = options_.consumers->first_needed(to_scan_.front()->chunks.name);
    to_scan_.pop_front();
  }
  for (size_t n = 0; n < kRemovalsPerGroup && !to_remove_.empty(); ++n) {
    work.removals.push_back(std::move(to_remove_.front()));
    to_remove_.pop_front();
  }
  return work;
}

void StoredSizes::run(ScanWork& work) {
  for (ScanWork::Scan& s : work.scans) scan(s, work.ages);
  for (ScanWork::Removal& r : work.removals) {
    r.done = retention_.remove(r.category->chunks, r.chunk) > 0;
    if (r.done) work.over_max.add(r.chunk.bytes);
  }
}

void StoredSizes::scan(ScanWork::Scan& scan, const AgeClock& ages) {
  const Category& c = *scan.category;
  KeepRule rule{c.options->retain_age ? c.options->retain_age : options_.retain_age};
  if (c.options->retain_size) rule.max = c.options->retain_size->value;
  rule.needed = scan.needed;
  rule.needed_max = options_.consumer_lag_max.value;
  if (c.has_chunks()) scan.found = retention_.look(c.chunks, rule, ages);
  if (!scan.found || c.options->mode != FileMode::plain) return;
  if (auto stat = files_.stat(c.plain.path()); stat && *stat) scan.found->bytes += (*stat)->size;
}

void StoredSizes::report_deleted(ScanWork& work) const {
  const auto report = [this](const Category& c, const Position& end) {
    if (options_.consumers) options_.consumers->chunk_deleted(c.chunks.name, end);
  };
  for (ScanWork::Scan& s : work.scans)
    if (s.found)
      for (const Position& end : std::exchange(s.found->deleted, {})) report(*s.category, end);
  for (const ScanWork::Removal& r : work.removals)
    if (r.done) report(*r.category, r.chunk.end());
}

void StoredSizes::finished(ScanWork& work, bool ran) {
  report_deleted(work);
  for (ScanWork::Scan& s : work.scans) {
    Category& c = *s.category;
    if (!ran) {  // its group failed before it came to that
      to_scan_.push_back(&c);
      continue;
    }
    if (!s.found) {
      log_warn("category_not_looked_at", {{"category", c.chunks.name}, {"error", s.found.error().to_string()}});
      continue;
    }
    c.holding = std::move(*s.found);
    // relative to the last scan, so the sum never becomes negative
    stored_bytes_ += c.holding.bytes - c.stored_bytes;
    c.stored_bytes = c.holding.bytes;
    if (c.holding.expired.chunks + c.holding.over_max.chunks == Retention::kRemovedPerLook) removed_all_ = false;
    if (!options_.retain_size) c.holding.oldest.clear();
  }
  if (!ran)
    for (ScanWork::Removal& r : work.removals) to_remove_.push_front(std::move(r));
  if (!idle()) return due_();
  if (scanning_ && !work.scans.empty()) end_round();
}

/// Selects the oldest chunks to remove because of the total size, and schedules the next round.
void StoredSizes::end_round() {
  scanning_ = false;
  uint64_t closed = 0;
  std::vector<ScanWork::Removal> oldest;
  int64_t known_until = INT64_MAX;  // behind it a category may have older ones that were not listed
  for (const auto& [name, c] : categories_.all()) {
    closed += c->holding.closed_bytes;
    if (c->holding.more)
      known_until = std::min(known_until, c->holding.oldest.empty() ? INT64_MAX : c->holding.oldest.back().modified_ns);
    for (ClosedChunk& chunk : c->holding.oldest) oldest.push_back({c.get(), std::move(chunk)});
    c->holding.oldest.clear();
  }
  uint64_t excess =
      options_.retain_size && closed > options_.retain_size->value ? closed - options_.retain_size->value : 0;
  std::ranges::stable_sort(oldest, {}, [](const ScanWork::Removal& r) { return r.chunk.modified_ns; });
  for (ScanWork::Removal& r : oldest) {
    if (excess == 0 || r.chunk.modified_ns > known_until) break;
    excess -= std::min(excess, r.chunk.bytes);
    to_remove_.push_back(std::move(r));
  }
  const bool used =
      std::ranges::any_of(categories_.all(), [this](const auto& c) { return !used_up(*c.second).empty(); });
  const bool soon = used || excess > 0 || !removed_all_;
  timer_->start(soon ? kRoundSoon : kRoundEvery, [this] { begin_round(); });
  if (!to_remove_.empty()) due_();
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

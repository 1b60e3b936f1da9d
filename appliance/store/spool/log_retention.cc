#include "store/spool/log_retention.h"

#include <algorithm>

namespace ph::spool {
namespace {

using RangeList = std::vector<std::pair<uint64_t, uint64_t>>;

RangeList intersection(const RangeList& a, const RangeList& b) {
  RangeList out;
  for (const auto& [a_first, a_last] : a)
    for (const auto& [b_first, b_last] : b) {
      uint64_t first = std::max(a_first, b_first), last = std::min(a_last, b_last);
      if (first < last) out.emplace_back(first, last);
    }
  return out;
}

}  // namespace

LogRetention::LogRetention(SegmentLog& log, std::vector<std::string> targets) : log_(log) {
  for (std::string& t : targets) targets_[std::move(t)];
}

void LogRetention::reported(const std::string& target, uint64_t settled, RangeList skipped, link::Range spare) {
  auto it = targets_.find(target);
  if (it == targets_.end()) return;
  it->second.settled = settled;
  it->second.skipped = std::move(skipped);
  it->second.spare = spare;
  apply();
}

std::map<std::string, RangeList> LogRetention::unneeded() const {
  std::map<std::string, RangeList> out;
  for (const auto& [name, t] : targets_) (out[name] = t.skipped).emplace_back(0, t.settled.value_or(0));
  return out;
}

void LogRetention::apply() {
  if (targets_.empty()) return;
  uint64_t below = UINT64_MAX;
  RangeList unneeded{{0, UINT64_MAX}};
  for (const auto& [name, t] : targets_) {
    if (!t.settled) return;
    below = std::min(below, *t.settled);
    RangeList own = t.skipped;
    own.emplace_back(0, *t.settled);
    unneeded = intersection(unneeded, own);
  }
  for (const auto& [first, last] : kept_) {
    below = std::min(below, first);
    unneeded = intersection(unneeded, {{0, first}, {last, UINT64_MAX}});
  }
  needed_from_ = below;
  spare_end_ = 0;
  for (const auto& [name, t] : targets_) {
    const uint64_t first = std::max(t.spare.first, log_.first_sequence());
    if (first >= t.spare.last) continue;
    below = std::min(below, first);
    spare_end_ = std::max(spare_end_, std::min(t.spare.last, needed_from_));
    unneeded = intersection(unneeded, {{0, first}, {t.spare.last, UINT64_MAX}});
  }
  log_.release_below(below);
  for (const auto& [first, last] : unneeded)
    if (last > below) log_.release_range(std::max(first, below), last);
}

SpareStats LogRetention::spare() const {
  if (!has_spare()) return {.spare_freed_records = freed_};
  const uint64_t first = log_.first_sequence();
  // The older records of a large segment were given up, and its last few became copies later. These few keep the whole
  // file, unless needed records do so too. If only their own size counted, they would stay beyond any budget.
  const uint64_t end = log_.durable_end();
  const bool keep_segment = spare_end_ == end || log_.bytes_in(first, spare_end_ + 1) > log_.bytes_in(first, first + 1);
  const uint64_t from_first = log_.bytes_from(first);
  const uint64_t kept = keep_segment ? std::max(log_.bytes_in(first, end), from_first) : from_first;
  return {spare_end_ - first, kept - log_.bytes_from(spare_end_), freed_};
}

void LogRetention::free_spare() {
  PH_ASSERT(has_spare(), "only spare copies are given up");
  const uint64_t first = log_.first_sequence(), oldest_bytes = log_.bytes_in(first, first + 1);
  uint64_t end = first + 1;  // becomes the beginning of the next segment
  for (uint64_t high = spare_end_; end < high;) {
    const uint64_t middle = end + (high - end) / 2;
    if (log_.bytes_in(first, middle + 1) > oldest_bytes)
      high = middle;
    else
      end = middle + 1;
  }
  freed_ += end - first;
  log_.release_below(end < spare_end_ ? end : needed_from_);
}

void LogRetention::far_reported(const std::string& target, uint64_t far) {
  auto it = targets_.find(target);
  if (it == targets_.end()) return;
  const uint64_t before = std::exchange(it->second.far, far).value_or(0);
  it->second.ahead.forget_below(far);
  apply_far();
  report_ahead(before, far);
}

void LogRetention::far_ahead(const std::string& target, uint64_t first, uint64_t last) {
  auto it = targets_.find(target);
  if (it == targets_.end()) return;
  it->second.ahead.add(first, last);
  report_ahead(first, last);
}

void LogRetention::withhold_far(const std::string& target, link::RangeSet records) {
  auto it = targets_.find(target);
  if (it == targets_.end()) return;
  Target& t = it->second;
  t.first_withheld = records.empty() ? UINT64_MAX : records.list().front().first;
  const link::RangeSet before = std::exchange(t.withheld, std::move(records));
  apply_far();
  for (const link::Range& r : before.list())
    for (const link::Range& freed : t.withheld.missing(r.first, r.last)) report_ahead(freed.first, freed.last);
}

/// Reports the parts of [first, last) above the common prefix that are complete for every target.
void LogRetention::report_ahead(uint64_t first, uint64_t last) {
  first = std::max(first, far_.value_or(0));
  if (!on_far_ || targets_.empty() || first >= last) return;
  std::vector<link::Range> complete{{first, last}};
  for (const auto& [name, t] : targets_) {
    const uint64_t far = t.far.value_or(0);
    std::vector<link::Range> kept;
    for (const link::Range& r : complete) {
      if (r.first < far) kept.push_back({r.first, std::min(r.last, far)});
      if (r.last <= far) continue;
      for (const link::Range& part : t.ahead.within(std::max(r.first, far), r.last)) kept.push_back(part);
    }
    complete.clear();
    for (const link::Range& r : kept)
      for (const link::Range& part : t.withheld.missing(r.first, r.last)) complete.push_back(part);
  }
  for (const link::Range& r : complete) on_far_(r.first, r.last);
}

void LogRetention::on_far(Far far) {
  on_far_ = std::move(far);
  if (far_ && on_far_) on_far_(0, *far_);
  report_ahead(0, UINT64_MAX);
}

void LogRetention::apply_far() {
  if (targets_.empty()) return;
  uint64_t far = UINT64_MAX;
  for (const auto& [name, t] : targets_) {
    if (!t.far) return;
    far = std::min({far, *t.far, t.first_withheld});
  }
  if (far_ && far <= *far_) return;
  far_ = far;
  if (on_far_) on_far_(0, far);
}

}  // namespace ph::spool

#include "core/tally/recent_arrivals.h"

namespace ph::tally {

void RecentArrivals::add(const event::EventId& id, uint64_t events, uint64_t accepted_ms, Instant now) {
  for (size_t back = 1; back <= std::min(runs_.size(), kHeadsMax); ++back) {
    Run& run = runs_[runs_.size() - back];
    if (now - run.began >= kRunMax) break;
    if (run.stream != id.stream.value || run.last > id.first) continue;
    run.last = id.last;
    run.counted_at = 0;
    run.events += events;
    run.newest_ms = std::max(run.newest_ms, accepted_ms);
    return;
  }
  runs_.push_back({id.stream.value, id.first, id.last, events, accepted_ms, now});
}

void RecentArrivals::confirm(const Watermark& watermark) {
  uncounted_ms_ = 0;
  counted_at_ = watermark.sent;
  for (Run& run : runs_)
    if (std::ranges::count(watermark.heads, run.stream, &Head::stream) == 0) run.counted_at = watermark.sent;
}

void RecentArrivals::forget_before(Instant time) {
  auto kept = runs_.begin();
  for (; kept != runs_.end() && kept->began < time; ++kept) {
    skipped_ms_ = std::max(skipped_ms_, kept->newest_ms);
    if (kept->counted_at == 0) skip(kept->newest_ms);
    counted_at_ = std::max(counted_at_, kept->counted_at);
  }
  runs_.erase(runs_.begin(), kept);
  if (runs_.empty()) runs_.shrink_to_fit();
}

// Only positions raise `least`, from which alarms follow: the clock of the origin may jump.
Ahead RecentArrivals::ahead_of(const Watermark& watermark) {
  const uint64_t unplaced_ms = watermark.sent >= counted_at_ ? uncounted_ms_ : skipped_ms_;
  const uint64_t whole_before_ms = std::min(watermark.whole_before_ms, watermark.made_ms);
  Ahead out{.bounded = unplaced_ms < whole_before_ms, .by_position = unplaced_ms == 0};
  out.close = out.bounded && unplaced_ms != 0 && unplaced_ms + kNoticeMs > watermark.made_ms;
  for (Run& run : runs_) {
    const auto head = std::ranges::find(watermark.heads, run.stream, &Head::stream);
    if (head == watermark.heads.end()) {
      // A slower path can bring an earlier watermark, which has no position for a new stream.
      if (run.counted_at > 0 && run.counted_at <= watermark.sent) continue;
      const bool earlier = run.newest_ms < whole_before_ms;
      out.most += earlier ? 0 : run.events;
      out.by_position = out.by_position && !earlier;
      out.close = out.close || (earlier && run.newest_ms + kNoticeMs > watermark.made_ms);
    } else if (run.last > head->end) {  // each event has at least one position
      out.least += excess(run.events, excess(head->end, run.first));
      out.most += std::min(run.events, run.last - head->end);
    } else if (run.counted_at == 0) {
      run.counted_at = watermark.sent;
    }
  }
  return out;
}

}  // namespace ph::tally

#include "service/kafka/topic_lane.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "base/limits.h"

namespace ph::relay {

void TopicLane::add(KafkaEvent& event) {
  event.lane = this;
  event.number = ++last_number_;
  waiting_.push_back(&event);
}

size_t TopicLane::room(Instant now, bool in_rounds) const {
  if (!failed_.empty() || now < not_before_) return 0;
  if (!in_rounds && round_ == kRoundMax) return waiting_.size();
  return in_flight_ > 0 ? 0 : std::min(round_, waiting_.size());
}

void TopicLane::take(Instant now) {
  next().in_flight = true;
  if (in_flight_++ == 0) progress_at_ = now;
  discard();
}

void TopicLane::discard() {
  if (probes_newest_)
    waiting_.pop_back();
  else
    waiting_.pop_front();
}

void TopicLane::reported(KafkaEvent& event, const port::KafkaReport& report, Instant now) {
  using Outcome = port::KafkaReport::Outcome;
  event.in_flight = false;
  --in_flight_;
  progress_at_ = now;
  if (report.outcome == Outcome::stored) {
    stored_ = true;
    probes_newest_ = given_up_ = false;
    dead_in_row_ = failures_ = 0;
    proven_below_ = std::max(proven_below_, event.number);
    return;
  }
  const bool blamed = no_topic_ || !refused_.empty();
  if (report.outcome != Outcome::interrupted || !blamed) reason_ = report.reason;
  failed_.push_back(&event);
  if (report.outcome == Outcome::refused) refused_.push_back(&event);
  no_topic_ = no_topic_ || report.outcome == Outcome::no_topic;
}

void TopicLane::put_back() {
  std::ranges::sort(failed_, {}, &KafkaEvent::number);
  // A failed event is older than all waiting ones, unless it was the newest.
  for (KafkaEvent* event : std::views::reverse(failed_))
    waiting_.insert(std::ranges::lower_bound(waiting_, event->number, {}, &KafkaEvent::number), event);
  failed_.clear();
}

void TopicLane::back_off(Instant now, Duration most) {
  if (failures_++ == 0) failing_since_ = now;
  not_before_ = now + std::min<Duration>(limits::kProbeMin * (1U << std::min(failures_ - 1, 16U)), most);
}

std::vector<KafkaEvent*> TopicLane::resolve(Instant now, std::optional<Instant> stored_at) {
  if (in_flight_ > 0) return {};
  const bool stored = std::exchange(stored_, false);
  if (failed_.empty()) {
    if (stored) round_ = std::min(2 * round_, kRoundMax);
    return {};
  }
  std::vector<KafkaEvent*> refused = std::exchange(refused_, {});
  const bool no_topic = std::exchange(no_topic_, false);
  const bool others_work = stored_at && *stored_at > failing_since_ && now - *stored_at < 2 * kPatience;
  given_up_ = (no_topic || !refused.empty()) && failures_ > 0 && others_work && now - failing_since_ >= kPatience;
  if (!no_topic && refused.size() == 1 &&
      (given_up_ || dead_in_row_ < kRefusalsMax || refused.front()->number < proven_below_)) {
    std::erase(failed_, refused.front());
    put_back();
    ++dead_in_row_;
    probes_newest_ = false;
    round_ = 1;
    return refused;
  }
  put_back();
  if (!no_topic && refused.size() > 1) {
    round_ = std::min(refused.size(), kRoundMax) / 2;
    return {};
  }
  if (no_topic && given_up_) {
    std::vector<KafkaEvent*> all(waiting_.begin(), waiting_.end());
    waiting_.clear();
    return all;
  }
  if (no_topic || !refused.empty()) round_ = 1;
  probes_newest_ = !no_topic && !refused.empty() && !probes_newest_;
  back_off(now, refused.empty() ? limits::kProbeMax : kUnprovenInterval);
  return {};
}

}  // namespace ph::relay

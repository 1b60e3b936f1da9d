#include "service/broker/retained_conflicts.h"

#include <algorithm>
#include <utility>

namespace ph::broker {

session::DatedVersion winner_of(const link::BeatenValue& report, Instant reported) {
  constexpr uint64_t kAgeMaxMs = std::chrono::years(100) / 1ms;
  const Duration age = std::chrono::milliseconds(std::min(report.winner_age_ms, kAgeMaxMs));
  return {report.winner, reported - age, !report.winner_age_unknown};
}

void RetainedConflicts::on_news(std::function<void()> notify) {
  const std::lock_guard lock(mutex_);
  notify_ = std::move(notify);
}

void RetainedConflicts::rearm() {
  const std::lock_guard lock(mutex_);
  notified_ = false;
}

void RetainedConflicts::notify_locked() {
  if (notify_ && !std::exchange(notified_, true)) notify_();
}

void RetainedConflicts::note_change() {
  const std::lock_guard lock(mutex_);
  notify_locked();
}

void RetainedConflicts::note_beaten(const session::Message& loser, const session::DatedVersion& winner) {
  const std::lock_guard lock(mutex_);
  if (beaten_.size() == link::kBeatenValuesMax) beaten_.pop_front();
  beaten_.push_back({loser.stamp, loser.path, loser.provenance, winner});
  notify_locked();
}

std::vector<port::RetainedState::Beaten> RetainedConflicts::take_beaten(std::optional<link::RetainedPath> subscription,
                                                                        Instant now) {
  const std::lock_guard lock(mutex_);
  std::vector<port::RetainedState::Beaten> out;
  std::erase_if(beaten_, [&](const Noted& one) {
    if (subscription ? one.path != subscription->with_bucket(one.path) : !one.provenance) return false;
    const auto age_ms = static_cast<uint64_t>(std::max(now - one.winner.received, Duration()) / 1ms);
    out.push_back(
        {{one.stamp.version, one.stamp.origin, one.winner.version, age_ms, !one.winner.age_exact}, one.provenance});
    return true;
  });
  return out;
}

void RetainedConflicts::note_raised(const std::string& topic) {
  const std::lock_guard lock(mutex_);
  raised_.push_back(topic);
  ++raises_;
  notify_locked();
}

std::vector<std::string> RetainedConflicts::take_raised() {
  const std::lock_guard lock(mutex_);
  return std::exchange(raised_, {});
}

uint64_t RetainedConflicts::raises() const {
  const std::lock_guard lock(mutex_);
  return raises_;
}

}  // namespace ph::broker

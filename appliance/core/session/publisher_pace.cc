#include "core/session/publisher_pace.h"

#include <algorithm>
#include <utility>

namespace ph::session {
namespace {

constexpr int kMuchLonger = 8;
constexpr uint32_t kClearBurst = 8;  // so many messages and then silence are no coincidence
constexpr uint8_t kStopsToBelieve = 2;
constexpr Duration kBurstSpacingMax = std::chrono::milliseconds(1);
constexpr Duration kProbeMin = std::chrono::milliseconds(4);

}  // namespace

Duration PublisherPace::on_message(Instant now) {
  if (round_.unanswered > 0) end_round(now);
  if (round_.messages++ == 0) round_.first = now;
  round_.last = now;
  ++unanswered_;
  schedule_.on_message(now);
  if (now < hurried_until_) return {};
  if (now < window_.until) {
    if (unanswered_ >= window_.messages && reaction_ < kReactionMax) window_.until = now + kRememberFor;
    // The sync begins while half of the window is free, so that the publisher need not stop for it.
    if (2 * unanswered_ > window_.messages) return {};
  }
  if (stops_ < kStopsToBelieve) return Duration::max();
  // A device that sends every 20 ms and is answered at once looks like one that waits. To tell them apart, one answer
  // is late by twice that time: only the first device sends its next message meanwhile. All connections probe in the
  // same moment, because a sync for one of them would answer the others, too.
  // A probe stops a publisher that waits, so one with a known schedule gets fewer.
  const Duration spare = schedule_.wait(), probe = 2 * (reaction_ + spare) + kProbeMin;
  const int64_t period = now.time_since_epoch() / kProbeEvery;
  if (round_.messages == 1) {
    const bool due = std::exchange(probed_period_, period) != period || now.time_since_epoch() % kProbeEvery < probe;
    if (due && (!schedule_.is_known() || period % (kRememberFor / kProbeEvery) == 0)) round_.probe = probe;
  }
  return std::max(round_.probe, round_.messages == 1 ? spare : Duration());
}

void PublisherPace::on_acknowledged(Instant now) {
  if (unanswered_ == 0) return;  // a message of an earlier connection
  if (round_.unanswered == 0) {
    round_.unanswered = unanswered_;
    round_.answered = now;
  }
  --unanswered_;
}

/// The publisher sends again after an acknowledgement.
void PublisherPace::end_round(Instant now) {
  const Round ended = std::exchange(round_, {});
  reaction_ = now - ended.answered;
  if (const Duration latency = ended.answered - ended.last; ended.probe > Duration() && ended.messages == 1)
    schedule_.on_late_answer(latency, reaction_ + std::max(latency - ended.probe, Duration()));
  const std::optional<bool> stopped = has_stopped(ended, now);
  if (!stopped) return;
  stops_ = *stopped ? std::min<uint8_t>(stops_ + 1, kStopsToBelieve) : 0;
  if (*stopped && ended.messages >= kClearBurst && ended.answered - ended.last >= 2 * kMuchLonger * ended.spacing())
    window_ = {ended.unanswered, now + kRememberFor};
  if (stops_ == kStopsToBelieve) own_pace_ = {};
  if (*stopped) return;
  if (ended.messages > 1)
    own_pace_ = {ended.spacing(), now + kRememberFor};
  else if (reaction_ >= kReactionMax && reaction_ < 3 * kReactionMax)  // after a late answer, it would seem to react
    own_pace_ = {now - ended.last, now + kRememberFor};
}

/// Returns true if the publisher seems to have waited for the answer to this round; nullopt: the round does not tell.
std::optional<bool> PublisherPace::has_stopped(const Round& round, Instant now) const {
  if (reaction_ >= kReactionMax) return false;
  const Duration silence = round.answered - round.last;
  if (round.messages > 1) {
    if (silence >= kMuchLonger * round.spacing()) return true;
    // If the sync is quick, the answer to a full window comes before any silence.
    if (round.spacing() < kBurstSpacingMax && round.probe == Duration()) return std::nullopt;
    return false;
  }
  if (round.unanswered > 1) return std::nullopt;
  if (now >= own_pace_.until) return true;
  return silence >= kMuchLonger * reaction_ && silence >= std::min(kMuchLonger * own_pace_.spacing, kReactionMax);
}

}  // namespace ph::session

#include "core/cluster/gaps.h"

#include <algorithm>
#include <utility>

namespace ph::cluster {

// --- at the publisher's node

void GapSender::Topics::add(const Miss& miss, uint64_t known, uint64_t uncounted) {
  constexpr size_t kTopicOverhead = 16;
  last = std::max(last, miss.at);
  known_ms = std::min(known_ms, known);
  retained |= miss.retained;
  durable |= miss.durable;
  count += uncounted;
  if (any_topic) return;
  auto at = counts.find(miss.topic);
  if (at == counts.end()) {
    at = counts.emplace(miss.topic, 0).first;
    bytes += miss.topic.size() + kTopicOverhead;
  }
  at->second += uncounted;
  any_topic = miss.topic.empty() || bytes > kTopicBytesMax;
  if (any_topic) counts.clear();
}

peer::Missed GapSender::Topics::encode(Instant connected_at, Instant now) const {
  peer::Missed out{.uncounted = count,
                   .known_ms = known_ms,
                   .age_ms = static_cast<uint64_t>((now - std::min(last, now)) / 1ms),
                   .before_connection = last <= connected_at,
                   .durable = durable};
  for (const auto& [topic, uncounted] : counts) out.topics.push_back({topic, uncounted});
  return out;
}

/// A client that subscribes after a missed message has no gap, unless that message was retained: the client then gets
/// the old value. So a retained message counts as missed for as long as the peer is away.
void GapSender::on_absent(Instant now) {
  for (Topics& topics : pending_)
    if (topics.retained) topics.last = now;
  waits_since_.reset();
}

void GapSender::on_connected(Instant now) {
  resend_ = !sent_.empty();
  standing_ = peer::Standing::unsure;
  echo_ = received_ = 0;
  connected_at_ = next_report_ = now;
  waits_since_.reset();
}

void GapSender::on(const peer::GapReport& report) {
  received_ = report.number;
  echo_ = report.echo;
  answers_ |= !report.missed.empty() || report.standing == peer::Standing::ended;
  if (!resend_ && echo_ >= awaited_) sent_.clear();
}

/// Without the peer's routes, a client that subscribes again would miss further messages, and each report would
/// disconnect it again. So there is only one report until the routes have arrived.
bool GapSender::may_report(const State& state, Instant now) {
  if (!waits_since_) waits_since_ = now;
  if (state.stopping || state.sync == PeerSync::retained) return true;
  if (now - *waits_since_ < kGapSyncTimeout) return false;
  return state.sync == PeerSync::routes || !std::exchange(reported_without_routes_, true);
}

std::optional<peer::GapReport> GapSender::poll(const State& state, Instant now) {
  if (state.sync != PeerSync::none) reported_without_routes_ = false;
  peer::GapReport out;
  if ((resend_ || (sent_.empty() && any_pending())) && may_report(state, now)) {
    for (Topics& topics : pending_)
      if (!resend_ && !topics.empty()) sent_.push_back(std::exchange(topics, {}));
    for (const Topics& topics : sent_) out.missed.push_back(topics.encode(connected_at_, now));
    resend_ = false;
    waits_since_.reset();
  }
  using enum peer::Standing;
  const bool told_all = state.up && state.confirmed && !resend_ && !any_pending();
  out.standing = !told_all ? unsure : state.stopping ? ended : complete;
  const bool changed = std::exchange(standing_, out.standing) != out.standing;
  if (!std::exchange(answers_, false) && !changed && out.missed.empty() && now < next_report_) return std::nullopt;
  next_report_ = now + kReportInterval;
  out.number = ++number_;
  out.echo = received_;
  if (!out.missed.empty() || (changed && out.standing == ended)) awaited_ = out.number;
  return out;
}

// --- at the subscriber's node

void GapWatch::suspect(Instant from, Instant now) {
  gap_ = Gap{gap_ ? std::min(gap_->from, from) : from, now};
}

void GapWatch::on_connected(bool restarted, Instant now) {
  update(restarted ? Link::down : Link::closed, now);
  if (restarted && phase_ == Phase::lost) suspect(Instant::min(), now);  // the same process reports its own gaps
  if (restarted) previous_lost_at_ = lost_at_;
  phase_ = Phase::connected;
  standing_ = peer::Standing::unsure;
  timed_out_ = false;
  connected_at_ = heard_at_ = now;
}

void GapWatch::on(peer::Standing standing, Instant now) {
  standing_ = standing;
  heard_at_ = now;
}

void GapWatch::update(Link link, Instant now) {
  if (link == Link::up || link == Link::silent) return;
  if (phase_ == Phase::connected) {
    phase_ = standing_ == peer::Standing::ended ? Phase::absent : Phase::lost;
    lost_at_ = now;
  }
  if (phase_ != Phase::lost) return;
  if (link != Link::closed && lost_at_ - heard_at_ <= kFresh && now - lost_at_ <= kExitTime) {
    phase_ = Phase::absent;
    if (standing_ != peer::Standing::complete) suspect(Instant::min(), now);
  } else if ((link == Link::removed || now - lost_at_ >= kAbsenceMax) && !std::exchange(timed_out_, true)) {
    suspect(Instant::min(), now);
  }
}

std::optional<Instant> GapWatch::take(PeerSync sync, Instant now) {
  if (!gap_ || (phase_ == Phase::connected && sync != PeerSync::retained && now - gap_->found < kGapSyncTimeout))
    return std::nullopt;
  const Instant from = gap_->from;
  gap_.reset();
  return from;
}

}  // namespace ph::cluster

#include "core/cluster/detector.h"

#include <algorithm>

namespace ph::cluster {
namespace {

constexpr Duration kTickGapMax = 2 * Detector::kTickInterval;
constexpr Duration kRecently = 2 * Detector::kHeartbeatInterval;
constexpr Duration kProbeAnswerLife = 3 * Detector::kProbeInterval;
constexpr Duration kRoundTripMax = 2s;  // of a heartbeat that corrects the clock offset

}  // namespace

std::string_view state_name(PeerState state) {
  constexpr std::string_view kNames[] = {"unknown", "up", "suspect", "down"};
  return kNames[static_cast<size_t>(state)];
}

Duration Detector::running(Instant now) const {
  return running_ + std::min(now - ticked_, kTickGapMax);
}

Duration Detector::silence(Instant now) const {
  return running(now) - std::ranges::min(heard_);
}

void Detector::tick(Instant now) {
  running_ = running(now);
  if (now - ticked_ > kRecently) excused_until_ = running_ + kRecently;
  ticked_ = now;
  decide(now);
}

void Detector::on_connected(Instant now) {
  connected_ = true;
  heard_.fill(running(now));
  echo_ = reported_silence_ = {};
  enter(PeerState::up, now);
}

void Detector::on_failure(std::string cause, bool certain, Instant now) {
  connected_ = false;
  failure_ = std::move(cause);
  if (certain) enter(PeerState::down, now);
  decide(now);
}

void Detector::on_bytes(Channel channel, Instant now) {
  heard_[static_cast<size_t>(channel)] = running(now);
  // A slow handshake must not let a starting node serve clients without the table of a reachable peer.
  if (state_ == PeerState::unknown) entered_ = std::min(running(now), close_after());
  if (state_ != PeerState::up) decide(now);
}

void Detector::on_heartbeat(const peer::Heartbeat& heartbeat, Instant now, WallTime wall) {
  if (heartbeat.sent <= echo_) return;  // the other channel was faster
  const bool first = echo_ == Duration{};
  echo_ = heartbeat.sent;
  echo_arrived_ = now;
  const bool excused = now - ticked_ > kRecently || running(now) < excused_until_;
  reported_silence_ = excused ? std::min(reported_silence_, heartbeat.silence) : heartbeat.silence;
  if (first) clock_offset_ = heartbeat.clock - wall;
  if (heartbeat.echo > Duration{} && !excused) {
    round_trip_ = std::max(now - started_ - heartbeat.echo - heartbeat.echo_age, Duration{});
    // The error of the offset is at most half of the round trip.
    if (round_trip_ < kRoundTripMax) clock_offset_ = heartbeat.clock - wall + round_trip_ / 2;
  }
  decide(now);
}

void Detector::on_probed(const std::string& witness, bool reached, Instant now) {
  if (state_ == PeerState::up) return;
  if (!reached) missed_until_ = running(now) + kProbeAnswerLife;
  if (reached && !has_witness(now)) witness_ = witness;
  if (witness == witness_) reached_until_ = reached ? running(now) + kProbeAnswerLife : Duration{};
}

peer::Heartbeat Detector::heartbeat(Instant now, WallTime wall) const {
  return {now - started_, echo_, echo_ > Duration{} ? now - echo_arrived_ : Duration{}, silence(now), wall};
}

bool Detector::reached(Instant now) const {
  return state_ == PeerState::up && silence(now) <= kRecently;
}

std::optional<std::string> Detector::timed_out(Instant now) const {
  if (!connected_ || std::max(silence(now), reported_silence_) < close_after()) return std::nullopt;
  return std::string(silence_cause(now));
}

std::string_view Detector::silence_cause(Instant now) const {
  if (silence(now) <= kRecently) return "the peer does not receive the heartbeats of this node";
  if (running(now) - std::ranges::max(heard_) > kRecently) return "no heartbeat";
  return heard_[0] < heard_[1] ? "no heartbeat on the metadata channel" : "no heartbeat on the message channel";
}

std::string Detector::cause(Instant now) const {
  if (state_ == PeerState::up) return {};
  std::string out(connected_ ? silence_cause(now) : failure_);
  if (has_witness(now))
    out += "; node " + witness_ + " reaches it";
  else if (running(now) < missed_until_)
    out += "; other nodes do not reach it either";
  return out;
}

void Detector::decide(Instant now) {
  // A suspect must meet a stricter limit, so that the state does not flap.
  const Duration limit = state_ == PeerState::up ? timeout_ : kRecently;
  if (connected_ && std::max(silence(now), reported_silence_) < limit) return enter(PeerState::up, now);
  const Duration lasted = running(now) - entered_;
  if (state_ == PeerState::up || (state_ == PeerState::unknown && lasted >= timeout_))
    enter(PeerState::suspect, now);
  else if (!connected_ && lasted >= down_after(now))
    enter(PeerState::down, now);
}

void Detector::enter(PeerState state, Instant now) {
  if (state == state_) return;
  state_ = state;
  changed_ = now;
  entered_ = running(now);
  if (state == PeerState::up) reached_until_ = missed_until_ = {};
}

}  // namespace ph::cluster

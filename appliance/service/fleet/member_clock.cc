#include "service/fleet/member_clock.h"

#include "base/backoff.h"
#include "base/log.h"
#include "core/fleet/clock_offset.h"

namespace ph::fleet {
namespace {

constexpr size_t kNonceBytes = 16;
// Each request costs a handshake and a signature, and a certificate that has really expired causes requests for ever.
constexpr int kPollsWithoutAnswer = 6, kPollsAfterAnswer = 30;

}  // namespace

void MemberClock::heard(uint64_t unix_ms) {
  heard_ = unix_ms;
  heard_at_ = loop_.now();
}

std::optional<std::chrono::seconds> MemberClock::offset() const {
  if (heard_ == 0) return std::nullopt;
  return clock_offset(static_cast<uint64_t>(to_unix_ms(loop_.wall_now())), heard_ + (loop_.now() - heard_at_) / 1ms);
}

void MemberClock::tick() {
  if (offset() == 0s) host_.use_time(std::nullopt);
  if (loop_.now() < due_) return;
  if (host_.date_refusals() == refusals_) {
    if (loop_.now() > due_ + kPollsAfterAnswer * host_.options().poll) attempts_ = 0;
    return;
  }
  due_ = Instant::max();
  const CertificateRequest request{.invitation = host_.invitation(), .nonce = crypto_.random(kNonceBytes)};
  const auto answered = [this, nonce = request.nonce](const link::Answer& answer) {
    if (answer.status == link::Answer::Status::unavailable) return pause(kPollsWithoutAnswer);
    refusals_ = host_.date_refusals();
    const auto proof = answer.ok() ? peer::unpack<TimeProof>(answer.body) : std::nullopt;
    if (!proof) return pause(kPollsAfterAnswer);
    host_.verify(*proof, nonce, [this, time = proof->time](const Result<>& verified) {
      pause(kPollsAfterAnswer);
      verified ? take(time) : log_warn("manager_time_refused", {{"reason", verified.error().detail}});
    });
  };
  host_.ask(host_.own(link::Ask::Kind::certificate, peer::pack(request)), Way::undated, answered);
}

void MemberClock::take(uint64_t unix_ms) {
  heard(unix_ms);
  const std::chrono::seconds wrong_by = offset().value_or(0s);
  if (wrong_by == 0s) return;
  log_warn("manager_time_used", {{"reason", clock_offset_text(wrong_by)}});
  host_.use_time(from_unix_ms(static_cast<int64_t>(unix_ms)));
  corrected_();
}

void MemberClock::pause(int polls_max) {
  due_ = loop_.now() + Backoff{2s, polls_max * host_.options().poll}.delay(++attempts_, loop_.random());
}

}  // namespace ph::fleet

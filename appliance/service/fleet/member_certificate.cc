#include "service/fleet/member_certificate.h"

#include <utility>

#include "base/backoff.h"
#include "base/log.h"
#include "service/admin/access_api.h"

namespace ph::fleet {
namespace {

/// Longer than the return of 10,000 gateways to a restarted manager, which further handshakes would delay.
constexpr int kPollsOfDoubt = 6;
constexpr int kLongerIfRefused = 5;  // each request costs a TLS handshake

}  // namespace

void MemberCertificate::configure() {
  end_.reset();
  trouble_.clear();
  if (!host_.options().enrols) return;
  end_ = host_.certificate_end();
  needed_ = !end_ || *end_ < loop_.wall_now();
  due_ = loop_.now() + (needed_ ? 0s : host_.options().poll / 3);
  failures_ = 0;
}

void MemberCertificate::confirmed(bool renew) {
  if (renew && !needed_) due_ = loop_.now();
  needed_ = renew;
  if (renew) return;
  due_ = Instant::max();
  failures_ = 0;
  trouble_.clear();
}

void MemberCertificate::doubted() {
  if (due_ == Instant::max()) due_ = loop_.now() + loop_.random().jitter(kPollsOfDoubt * host_.options().poll);
}

void MemberCertificate::hurry() {
  if (failures_ > 0) due_ = loop_.now();
}

void MemberCertificate::tick() {
  if (!host_.options().enrols || loop_.now() < due_ || std::exchange(busy_, true)) return;
  host_.make_request([this](const Result<std::string>& request) {
    if (!request) return retry(request.error().detail, true);
    host_.ask(host_.own(link::Ask::Kind::certificate, *request), Way::anonymous,
              [this](const link::Answer& answer) { install(answer); });
  });
}

void MemberCertificate::install(const link::Answer& answer) {
  if (!answer.ok() || !host_.options().enrols)
    return retry(answer.body, answer.status == link::Answer::Status::refused);
  host_.install(answer.body, [this](const Result<MemberHost::End>& end) {
    if (!end) return retry(end.error().detail, true);
    busy_ = false;
    if (!*end) return configure();  // the new key must enrol
    if (std::exchange(end_, *end) != *end) log_info("certificate_installed", {{"until", admin::rfc3339(**end)}});
    confirmed(false);
  });
}

/// `certain`: the cause is not the network.
void MemberCertificate::retry(const std::string& reason, bool certain) {
  busy_ = false;
  if (!host_.options().enrols) return;
  const Duration longest = kPollsOfDoubt * host_.options().poll;
  const Backoff backoff{needed_ ? 2s : longest, certain ? kLongerIfRefused * longest : longest};
  due_ = loop_.now() + backoff.delay(++failures_, loop_.random());
  if ((certain || needed_) && std::exchange(trouble_, reason) != reason)
    log_warn("certificate_not_received", {{"reason", reason}});
}

}  // namespace ph::fleet

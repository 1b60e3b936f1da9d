#include "daemon/gateway_certificate.h"

#include <unistd.h>

#include "base/backoff.h"
#include "base/log.h"
#include "base/saved_text.h"
#include "host/helper/durable_file.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "io/posix_files.h"
#include "io/text_file.h"
#include "service/admin/access_api.h"
#include "service/fleet/enrolments.h"

namespace ph {
namespace {

/// Longer than the return of 10,000 gateways to a restarted manager, which further handshakes would delay.
constexpr int kPollsOfDoubt = 6;
constexpr int kLongerIfRefused = 5;  // each request costs a TLS handshake

Result<> make_gateway_key(const settings::Settings& settings) {
  PH_TRY(io::PosixFiles().make_directories(settings::fleet_directory(settings.node.data_dir)));
  PH_TRY(host::sync_directory(settings.node.data_dir));
  PH_ASSIGN(const std::string key, io::new_private_key());
  PH_ASSIGN(const std::string pem, io::private_key_pem(key));
  return replace_private_file(settings.tls->key, pem);
}

/// A renewal needs no token, so its file may be gone.
std::string gateway_token(const settings::Settings& settings) {
  return std::string(without_blanks(io::secret_text(settings.fleet.token).value_or("")));
}

Result<std::string> certificate_request(const settings::Settings& settings, const port::Crypto& crypto) {
  fleet::CertificateRequest out;
  PH_ASSIGN(const std::string key, io::read_private_key(settings.tls->key));
  PH_ASSIGN(out.public_key, io::public_key_of(key));
  const std::string claim = fleet::certificate_claim(settings.node.name, out.public_key);
  PH_ASSIGN(out.signature, io::sign_bytes(key, claim));
  if (const std::string token = gateway_token(settings); !token.empty()) {
    out.invitation = fleet::invitation_id(crypto, token);
    out.proof = crypto.hmac(port::Hash::sha256, token, claim);
  }
  return peer::pack(out);
}

/// Stores only the first certificate of an answer, and only if it is that of this gateway.
Result<io::CertificateFacts> store_certificate(const settings::Settings& settings, const std::string& certificate) {
  PH_ASSIGN(const io::CertificateFacts own, prepare_gateway_files(settings));
  PH_ASSIGN(io::CertificateFacts fresh, io::certificate_facts(certificate));
  if (fresh.name != own.name || fresh.public_key != own.public_key)
    return fail(io::pki_errors::failed, "the answer has the certificate of another gateway");
  if (fresh.der != own.der) PH_TRY(replace_private_file(settings.tls->cert, fresh.pem));
  return fresh;
}

/// The order to replace a key needs the proof of the token, so that no relay can destroy the identity of a gateway.
Result<io::CertificateFacts> take_answer(const settings::Settings& settings, const port::Crypto& crypto,
                                         ByteView body) {
  const auto answer = peer::unpack<fleet::CertificateAnswer>(body);
  if (answer && !answer->certificate.empty()) return store_certificate(settings, answer->certificate);
  PH_ASSIGN(const io::CertificateFacts own, prepare_gateway_files(settings));
  const std::string token = gateway_token(settings);
  if (!answer || token.empty() ||
      answer->new_key != crypto.hmac(port::Hash::sha256, token, fleet::new_key_claim(own.public_key)))
    return fail(io::pki_errors::failed, "the answer is damaged");
  PH_TRY(make_gateway_key(settings));
  return prepare_gateway_files(settings);
}

}  // namespace

Result<> replace_private_file(const std::string& path, ByteView bytes) {
  return host::replace_file(path, bytes, {0600, ::geteuid(), ::getegid()});
}

Result<io::CertificateFacts> prepare_gateway_files(const settings::Settings& settings) {
  PH_ASSIGN(const auto found, io::PosixFiles().stat(settings.tls->key));
  if (!found) PH_TRY(make_gateway_key(settings));
  PH_ASSIGN(const std::string key, io::read_private_key(settings.tls->key));
  PH_ASSIGN(const std::string public_key, io::public_key_of(key));
  auto facts = io::certificate_facts(io::read_bytes(settings.tls->cert).value_or(""));
  if (facts && facts->name == settings.node.name && facts->public_key == public_key) return facts;
  const WallTime now = io::wall_now();
  PH_ASSIGN(const std::string own,
            io::issue_edge({.private_key = key}, settings.node.name, public_key, {now, now + io::kLeafValidity}));
  PH_TRY(replace_private_file(settings.tls->cert, own));
  return io::certificate_facts(own);
}

void GatewayCertificate::configure() {
  const settings::Settings& used = parts_.in_use();
  end_.reset();
  trouble_.clear();
  if (!used.fleet.enrols) return;
  const auto facts = io::certificate_facts(io::read_bytes(used.tls->cert).value_or(""));
  if (facts && !facts->self_signed) end_ = facts->until;
  needed_ = !end_ || *end_ < parts_.ports.loop.wall_now();
  due_ = parts_.ports.loop.now() + (needed_ ? 0s : used.fleet.poll / 3);
  failures_ = 0;
}

void GatewayCertificate::confirmed(bool renew) {
  if (renew && !needed_) due_ = parts_.ports.loop.now();
  needed_ = renew;
  if (renew) return;
  due_ = Instant::max();
  failures_ = 0;
  trouble_.clear();
}

void GatewayCertificate::doubted() {
  port::Loop& loop = parts_.ports.loop;
  if (due_ == Instant::max()) due_ = loop.now() + loop.random().jitter(kPollsOfDoubt * parts_.in_use().fleet.poll);
}

void GatewayCertificate::tick() {
  if (!parts_.in_use().fleet.enrols || parts_.ports.loop.now() < due_ || std::exchange(busy_, true)) return;
  parts_.jobs.run(
      "gateway",
      [used = parts_.assembly.settings(), &crypto = parts_.ports.crypto] { return certificate_request(*used, crypto); },
      [this](const Result<std::string>& request) { request ? send(*request) : retry(request.error().detail, true); });
}

void GatewayCertificate::send(const std::string& request) {
  relay::Requester* const requester = parts_.requester();
  if (!requester || !parts_.in_use().fleet.enrols) return retry("the upstream is not open", false);
  requester->ask_alone({.kind = link::Ask::Kind::certificate, .origin = parts_.in_use().node.name, .body = request},
                       parts_.tls.at({.by = TlsUse::By::enrolment}),
                       [this](const link::Answer& answer) { install(answer); });
}

void GatewayCertificate::install(const link::Answer& answer) {
  if (!answer.ok() || !parts_.in_use().fleet.enrols)
    return retry(answer.body, answer.status == link::Answer::Status::refused);
  const node::SettingsPtr used = parts_.assembly.settings();
  parts_.jobs.run(
      "gateway", [used, &crypto = parts_.ports.crypto, body = answer.body] { return take_answer(*used, crypto, body); },
      [this, used](const Result<io::CertificateFacts>& facts) {
        if (!facts) return retry(facts.error().detail, true);
        for (const auto& [use, context] : parts_.tls)
          if (context->options().certificate_file == used->tls->cert)
            if (const auto read = context->reload(); !read) return retry(read.error().detail, true);
        if (facts->self_signed) {
          configure();
        } else {
          if (std::exchange(end_, facts->until) != facts->until) {
            log_info("certificate_installed", {{"until", admin::rfc3339(facts->until)}});
            if (!parts_.assembly.events().changing()) parts_.assembly.events().targets().forget_refusals();
          }
          confirmed(false);
        }
        busy_ = false;
      });
}

/// `certain`: the cause is not the network.
void GatewayCertificate::retry(const std::string& reason, bool certain) {
  port::Loop& loop = parts_.ports.loop;
  busy_ = false;
  if (!parts_.in_use().fleet.enrols) return;
  const Duration longest = kPollsOfDoubt * parts_.in_use().fleet.poll;
  const Backoff backoff{needed_ ? 2s : longest, certain ? kLongerIfRefused * longest : longest};
  due_ = loop.now() + backoff.delay(++failures_, loop.random());
  if ((certain || needed_) && std::exchange(trouble_, reason) != reason)
    log_warn("certificate_not_received", {{"reason", reason}});
}

}  // namespace ph

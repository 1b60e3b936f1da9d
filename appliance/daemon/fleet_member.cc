#include "daemon/fleet_member.h"

#include "daemon/fleet_takeover.h"
#include "daemon/gateway_certificate.h"
#include "host/helper/durable_file.h"
#include "service/fleet/enrolments.h"

namespace ph {

void FleetMember::ask(link::Ask ask, fleet::Way way, link::OnAnswer done) {
  parts_.takeover.succession().ask_manager(std::move(ask), way, std::move(done));
}

const settings::Fleet& FleetMember::options() const {
  return parts_.takeover.succession().options();
}

bool FleetMember::trusts_issuer() const {
  return std::ranges::any_of(parts_.tls, [](const auto& one) { return one.second->trusts_issuer(); });
}

Result<std::optional<std::string>> FleetMember::read(const std::string& name, size_t bytes_max) const {
  return host::read_if_present(parts_.directory() + "/" + name, bytes_max);
}

void FleetMember::write(const std::string& name, std::string bytes, Done<> done) {
  auto job = [&files = parts_.ports.files, directory = parts_.directory(), name,
              bytes = std::move(bytes)]() -> Result<> {
    PH_TRY(files.make_directories(directory));
    return replace_private_file(directory + "/" + name, bytes);
  };
  parts_.jobs.run("gateway", std::move(job), std::move(done));
}

FleetMember::End FleetMember::certificate_end() const {
  const auto own = enrolled_certificate(in_use());
  return own ? End(own->until) : std::nullopt;
}

std::string FleetMember::invitation() const {
  const std::string token = gateway_token(in_use());
  return token.empty() ? "" : fleet::invitation_id(parts_.ports.crypto, token);
}

void FleetMember::make_request(Done<std::string> done) {
  parts_.jobs.run(
      "gateway",
      [used = parts_.assembly.settings(), &crypto = parts_.ports.crypto] { return certificate_request(*used, crypto); },
      std::move(done));
}

void FleetMember::install(std::string answer, Done<End> done) {
  const node::SettingsPtr used = parts_.assembly.settings();
  parts_.jobs.run(
      "gateway",
      [used, &crypto = parts_.ports.crypto, body = std::move(answer)] {
        return take_certificate_answer(*used, crypto, body);
      },
      [this, used, done = std::move(done)](const Result<io::CertificateFacts>& facts) {
        if (!facts) return done(std::unexpected(facts.error()));
        bool changed = false;
        for (const auto& [use, context] : parts_.tls) {
          if (context->options().certificate_file != used->tls->cert) continue;
          changed = changed || context->expires() != facts->until;
          if (const auto loaded = context->reload(); !loaded) return done(std::unexpected(loaded.error()));
        }
        if (facts->self_signed) return done(End());
        if (changed) forget_refusals();
        done(End(facts->until));
      });
}

void FleetMember::verify(fleet::TimeProof proof, std::string nonce, Done<> done) {
  parts_.jobs.run(
      "gateway",
      [used = parts_.assembly.settings(), &crypto = parts_.ports.crypto, proof = std::move(proof),
       nonce = std::move(nonce)] { return verify_time(*used, crypto, proof, nonce); },
      std::move(done));
}

void FleetMember::use_time(std::optional<WallTime> now) {
  parts_.trust.set_time(now);
  if (now) forget_refusals();
}

void FleetMember::forget_refusals() const {
  if (!parts_.assembly.events().changing()) parts_.assembly.events().targets().forget_refusals();
}

}  // namespace ph

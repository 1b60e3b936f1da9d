#include "daemon/fleet_desk.h"

#include "base/log.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "service/admin/access_api.h"
#include "service/fleet/enrolment_api.h"
#include "service/fleet/rollout_api.h"

namespace ph {
namespace {

constexpr uint64_t kTicksOfSweep = 5;
constexpr auto kIssuerNotice = std::chrono::days(365);

}  // namespace

FleetDesk::FleetDesk(const FleetParts& parts)
    : parts_(parts),
      tables_(parts.assembly.storage().tables()),
      enrolments_(tables_, parts.ports.crypto, parts.jobs, parts.revocations),
      scheduler_(tables_, parts.ports.loop) {}

void FleetDesk::configure() {
  const settings::Fleet& from = parts_.in_use().fleet;
  const auto read = io::read_issuer(from);  // the reload has checked it
  if (!read) log_error("issuer_unreadable", {{"error", read.error().to_string()}});
  issuer_end_.reset();
  if (!read || !*read) return enrolments_.configure(std::nullopt);
  const io::Issuer& issuer = **read;
  issuer_end_ = io::certificate_facts(issuer.certificate)->until;
  fleet::Enrolments::Issuing issuing{.names = *io::issuer_names(issuer.certificate),
                                     .issuer = fleet::digest_of(parts_.ports.crypto, issuer.certificate),
                                     .certificate_life = from.manager->certificate_life,
                                     .absent_max = from.manager->absent_max,
                                     .gateways_max = from.list.gateways_max,
                                     .fingerprint = io::key_fingerprint};
  for (const std::string& each : io::from_base64(from.issuers))
    issuing.trusted.push_back(fleet::digest_of(parts_.ports.crypto, each));
  issuing.issue = [issuer](const std::string& name, ByteView key, WallTime until) {
    return io::issue_edge(issuer, name, key, {io::wall_now() - io::kClockTolerance, until});
  };
  enrolments_.configure(std::move(issuing));
}

void FleetDesk::tick() {
  if (parts_.in_use().fleet.manager && ++ticks_ % kTicksOfSweep == 0) scheduler_.sweep();
}

void FleetDesk::serve(const link::Ask& ask, const link::OnAnswer& done) {
  using Kind = link::Ask::Kind;
  if (ask.kind != Kind::certificate && enrolments_.is_revoked(ask.origin))
    return done(link::Answer::refused("the key of the gateway is revoked"));
  switch (ask.kind) {
    case Kind::certificate:
      if (const auto request = peer::unpack<fleet::CertificateRequest>(ask.body))
        return enrolments_.certify(ask.origin, *request, done);
      break;
    case Kind::standing:
      if (const auto request = peer::unpack<fleet::StandingRequest>(ask.body)) {
        // A relay must fetch the revocations from a manager that has all of them.
        if (request->current && !tables_.current()) return done(link::Answer::unavailable("the manager has no quorum"));
        return done(link::Answer::of(peer::pack(enrolments_.standing(ask.origin, *request))));
      }
      break;
    case Kind::progress:
      if (auto progress = peer::unpack<fleet::Progress>(ask.body))
        return scheduler_.report(ask.origin, std::move(*progress), done);
      break;
    case Kind::document:
    case Kind::update:
      if (const auto piece = peer::unpack<fleet::PieceRequest>(ask.body); piece && fleet::is_digest(piece->digest))
        return ask.kind == Kind::update ? send_update_piece(*piece, done) : done(document_piece(*piece));
      break;
  }
  done(link::Answer::refused("the request is damaged, or needs a newer manager"));
}

link::Answer FleetDesk::document_piece(const fleet::PieceRequest& piece) const {
  const auto piece_of = [&piece](const std::string& bytes) {
    return link::Answer::of(bytes.substr(std::min<uint64_t>(piece.offset, bytes.size()), fleet::kDocumentPiece));
  };
  if (const fleet::Document& revoked = parts_.revocations.document(); revoked.digest == piece.digest)
    return piece_of(revoked.bytes);
  const auto found = scheduler_.document(piece.digest);
  return found ? piece_of(*found) : link::Answer::unavailable("the manager lacks the document");
}

void FleetDesk::send_update_piece(const fleet::PieceRequest& piece, const link::OnAnswer& done) const {
  // NOLINTNEXTLINE(clang-analyzer-cplusplus.NewDeleteLeaks): the closure owns its copy of `done`, and frees it.
  parts_.jobs.run(
      "updates", [files = parts_.update_files(), piece] { return files.read(piece.digest, piece.offset); },
      [done](Result<std::string> bytes) {
        if (bytes) return done(link::Answer::of(std::move(*bytes)));
        const bool missing = bytes.error().code == port::file_errors::not_found;
        done(link::Answer::unavailable(missing ? "the manager lacks the update; run `posthouse fleet upload` there"
                                               : bytes.error().detail));
      });
}

void FleetDesk::add_routes(http::Router& router) {
  const auto authorities = [this]() -> Result<std::string> {
    if (!parts_.in_use().fleet.manager) return fail("fleet.no_manager", "this node has no table [fleet.manager]");
    return io::certificates_pem(parts_.in_use().tls->ca);
  };
  fleet::add_enrolment_routes(router, {enrolments_, parts_.revocations, tables_, parts_.ports.crypto, parts_.ports.loop,
                                       authorities, [this] { return parts_.in_use().fleet.keys; }});
  const auto updates = [this] {
    fleet::UpdateFiles files = parts_.update_files();
    fleet::for_each_row<fleet::Rollout>(tables_, fleet::kRolloutPrefix,
                                        [&](const std::string&, const fleet::Rollout& rollout) {
                                          files.needed.insert(rollout.updates.begin(), rollout.updates.end());
                                        });
    return files;
  };
  fleet::add_rollout_routes(router, {tables_, parts_.assembly.storage().gateways(), parts_.ports.crypto, parts_.jobs,
                                     [this]() -> const settings::Fleet& { return parts_.in_use().fleet; }, updates});
}

void FleetDesk::add_alarms(std::vector<admin::Alarm>& to) const {
  if (issuer_end_ && *issuer_end_ < parts_.ports.loop.wall_now() + kIssuerNotice)
    to.push_back({"fleet_issuer_expires", "fleet", "the issuer ends at " + admin::rfc3339(*issuer_end_)});
  fleet::for_each_row<fleet::Rollout>(tables_, fleet::kRolloutPrefix,
                                      [&](const std::string& group, const fleet::Rollout& rollout) {
                                        if (rollout.state == fleet::Rollout::State::stopped)
                                          to.push_back({"rollout_stopped", "group " + group, rollout.reason});
                                      });
}

}  // namespace ph

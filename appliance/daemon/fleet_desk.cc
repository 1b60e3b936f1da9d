#include "daemon/fleet_desk.h"

#include "base/log.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "service/admin/access_api.h"
#include "service/fleet/desk.h"
#include "service/fleet/enrolment_api.h"

namespace ph {
namespace {

constexpr auto kIssuerNotice = std::chrono::days(365);

}  // namespace

FleetDesk::FleetDesk(const FleetParts& parts)
    : parts_(parts),
      tables_(parts.assembly.storage().tables()),
      enrolments_(tables_, parts.ports.crypto, parts.jobs, parts.revocations),
      desk_(std::make_unique<fleet::Desk>(
          fleet::Desk::Parts{tables_, parts.assembly.storage().gateways(), parts.ports.crypto, parts.jobs, enrolments_,
                             parts.revocations, [this]() -> const settings::Fleet& { return parts_.in_use().fleet; },
                             [this] { return parts_.update_files(); }})) {}

FleetDesk::~FleetDesk() = default;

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

void FleetDesk::add_routes(http::Router& router) {
  const auto authorities = [this]() -> Result<std::string> {
    if (!parts_.in_use().fleet.manager) return fail("fleet.no_manager", "this node has no table [fleet.manager]");
    return io::certificates_pem(parts_.in_use().tls->ca);
  };
  fleet::add_enrolment_routes(router, {enrolments_, parts_.revocations, tables_, parts_.ports.crypto, parts_.ports.loop,
                                       authorities, [this] { return parts_.in_use().fleet.keys; }});
}

void FleetDesk::add_alarms(std::vector<admin::Alarm>& to) const {
  if (issuer_end_ && *issuer_end_ < parts_.ports.loop.wall_now() + kIssuerNotice)
    to.push_back({"fleet_issuer_expires", "fleet", "the issuer ends at " + admin::rfc3339(*issuer_end_)});
}

}  // namespace ph

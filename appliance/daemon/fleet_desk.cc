#include "daemon/fleet_desk.h"

#include "base/join.h"
#include "base/log.h"
#include "base/mask.h"
#include "core/fleet/first_tables.h"
#include "daemon/fleet_takeover.h"
#include "host/fleet/plan_files.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "io/tls/pki_files.h"
#include "service/admin/access_api.h"
#include "service/fleet/desk.h"
#include "service/fleet/enrolment_api.h"
#include "service/fleet/identity_desk.h"
#include "service/tally/path_audit.h"

namespace ph {
namespace {

constexpr auto kIssuerNotice = std::chrono::days(365);

}  // namespace

FleetDesk::FleetDesk(const FleetParts& parts, fleet::KeptReceipts& receipts)
    : parts_(parts),
      tables_(parts.assembly.storage().tables()),
      enrolments_(tables_, parts.ports.crypto, parts.jobs, parts.revocations),
      identities_(
          std::make_unique<fleet::IdentityDesk>(tables_, parts.ports.crypto, parts.jobs, enrolments_, receipts)),
      desk_(std::make_unique<fleet::Desk>(fleet::Desk::Parts{
          tables_, parts.assembly.storage().gateways(), parts.ports.crypto, parts.jobs, enrolments_, parts.revocations,
          [this]() -> const settings::Fleet& { return parts_.takeover.succession().options(); },
          [this] { return parts_.update_files(); }, host::reseal_for,
          [this](const std::string& name) {
            const settings::Peer* const rule = peer_rule(name);
            return rule ? rule->topics : std::vector<std::string>();
          }})) {
  desk_->records().add_check([this](const fleet::Row& row, std::vector<fleet::Difference>& to) {
    identities_->add_differences(row.name(), to);
  });
  desk_->records().find_verdicts([this](const NodeId& origin) -> std::optional<fleet::Verdict> {
    tally::PathAudit* const audit = parts_.assembly.events().audit();
    const std::optional<tally::Row> row = audit ? audit->auditor().verdict_of(origin.bytes()) : std::nullopt;
    if (!row) return std::nullopt;
    return fleet::Verdict{name_of(row->state), row->intact, row->reason, row->on_the_way, row->missing};
  });
  // A gateway that only takes commands sends no events either, but has a grant.
  desk_->records().find_datacenters([this](const std::string& name) {
    const settings::Peer* const rule = peer_rule(name);
    return parts_.in_use().fleet.manager && (!rule || rule->commands.empty());
  });
}

FleetDesk::~FleetDesk() = default;

const settings::Peer* FleetDesk::peer_rule(const std::string& name) const {
  if (const auto& receiver = parts_.in_use().receiver)
    for (const settings::Peer& rule : receiver->peers)
      if (mask_matches(rule.name, name)) return &rule;
  return nullptr;
}

bool FleetDesk::is_receiver(const std::string& name, const std::string& gateways) const {
  const fleet::Row* const row = parts_.assembly.storage().gateways().find(name);
  const settings::Peer* const rule = peer_rule(name);
  // A table that covers all gateways, such as one for "*", does not single out relays.
  const bool relay = rule && !rule->relays.empty() && !mask_matches(rule->name, gateways);
  return name == parts_.in_use().node.name || relay || (row && row->record.datacenter);
}

/// The last third leaves a certificate alone that another tool renews every few weeks.
void FleetDesk::watch_own_certificate() {
  const settings::Settings& used = parts_.in_use();
  own_notice_ = WallTime::max();
  if (used.fleet.issuers.empty() || !used.tls || used.fleet.enrols) return;
  const auto own = io::certificate_facts(io::certificates_pem(used.tls->cert).value_or(""));
  if (!own) return;  // the reload has checked it
  own_end_ = own->until;
  own_notice_ = own->until - std::min<WallTime::duration>(kIssuerNotice, (own->until - own->from) / 3);
}

void FleetDesk::configure() {
  watch_own_certificate();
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
  issuing.issue = [issuer](const std::string& name, ByteView key, WallTime until,
                           const fleet::Enrolments::Hosts& hosts) {
    return io::issue_edge(issuer, name, key, {io::wall_now() - io::kClockTolerance, until}, hosts);
  };
  issuing.has_hosts = io::is_issued_for;
  issuing.hosts_of = [](ByteView certificate) {
    std::vector<std::string> names = io::pki_read(certificate).value_or(io::PkiCertificate{}).names;
    std::erase(names, io::kNoHost);
    return names;
  };
  issuing.is_receiver = [this, gateways = issuing.names](const std::string& name) {
    return is_receiver(name, gateways);
  };
  issuing.certificate = issuer.certificate;
  issuing.secret = parts_.ports.crypto.hmac(port::Hash::sha256, issuer.private_key, "posthouse receipts");
  issuing.sign = [issuer](ByteView bytes) { return io::sign_bytes(issuer.private_key, bytes); };
  issuing.has_issued = [all = io::from_base64(from.issuers)](ByteView certificate, const std::string& name,
                                                             ByteView key) {
    const auto facts = io::certificate_facts(certificate);
    return facts && facts->name == name && facts->public_key == key && std::ranges::any_of(all, [&](ByteView one) {
             return mask_matches(*io::issuer_names(one), name) && io::is_issued_by(facts->der, one);
           });
  };
  enrolments_.configure(std::move(issuing));
}

void FleetDesk::add_routes(http::Router& router) {
  const auto authorities = [this]() -> Result<std::string> {
    if (!parts_.in_use().fleet.manager)
      return fail("fleet.no_manager", "this node has no table [fleet.manager]; see `posthouse fleet setup`");
    return io::certificates_pem(parts_.in_use().tls->ca);
  };
  const auto names_without = [this](const std::string& host) -> std::string {
    const std::string pem = io::certificates_pem(parts_.in_use().tls->cert).value_or("");
    const auto own = io::pki_read(pem);
    if (!own || io::names_host(pem, host)) return {};
    return own->names.empty() ? own->name : join_texts(own->names);
  };
  const auto link = [this] { return parts_.in_use().receiver ? parts_.in_use().receiver->link : ""; };
  const auto has_grant = [this](const std::string& names) {
    const settings::Peer* const rule = peer_rule(names);
    return rule && fleet::grants_commands(rule->commands);
  };
  fleet::add_enrolment_routes(
      router, {enrolments_, parts_.revocations, tables_, parts_.ports.crypto, parts_.ports.loop, authorities,
               [this] { return parts_.in_use().fleet.keys; }, names_without, link, has_grant,
               std::bind_front(&FleetTakeover::present_addresses, &parts_.takeover)});
}

void FleetDesk::add_alarms(std::vector<admin::Alarm>& to) const {
  identities_->unknown().add_alarms(to);
  if (issuer_end_ && *issuer_end_ < parts_.ports.loop.wall_now() + kIssuerNotice)
    to.push_back({"fleet_issuer_expires", "fleet", "the issuer ends at " + admin::rfc3339(*issuer_end_)});
  if (own_notice_ <= parts_.ports.loop.wall_now())
    to.push_back({"fleet_receiver_expires", parts_.in_use().tls->cert,
                  "gateways refuse this node from " + admin::rfc3339(own_end_)});
}

}  // namespace ph

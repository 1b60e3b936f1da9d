#include "service/fleet/enrolments.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"
#include "base/mask.h"
#include "base/name.h"
#include "core/fleet/certificate_names.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/unknown_keys.h"
#include "store/access/access_store.h"

namespace ph::fleet {
namespace {

constexpr ErrorCode kNotAdmitted{"fleet.not_admitted"};
constexpr const char* kNoIssuer = "this node has no fleet.manager.issuer_key";

link::Answer certificate_answer(std::string certificate, std::string new_key = {}) {
  return link::Answer::of(peer::pack(CertificateAnswer{std::move(certificate), std::move(new_key)}));
}

link::Answer certificate_refusal(const std::string& name, const Error& error) {
  if (error.code != kNotAdmitted) return link::Answer::unavailable(error.detail);
  log_warn("certificate_refused", {{"gateway", name}, {"reason", error.detail}});
  return link::Answer::refused(error.detail);
}

}  // namespace

std::optional<Enrolment> Enrolments::find(const std::string& name) const {
  return decode_row<Enrolment>(tables_.find(kEnrolmentPrefix + name));
}

bool Enrolments::is_revoked(const std::string& name) const {
  const auto row = find(name);
  return row && revocations_.contains(row->key);
}

bool Enrolments::invites_replacement(const std::string& name, const std::string& id) const {
  const auto row = decode_row<Invitation>(tables_.find(kInvitationPrefix + id));
  return row && row->replace && row->names == name && row->used < row->uses && now() < row->until;
}

std::string Enrolments::seal_of(const Receipt& receipt) const {
  if (!issuing_) return {};
  return crypto_.hmac(port::Hash::sha256, issuing_->secret, receipt.claim()).substr(0, Receipt::kSealBytes);
}

/// Returns another name that is enrolled with the key; empty if there is none. Rows of release 0.2.0 can share a key.
std::string Enrolments::other_holder(const std::string& key, const std::string& name) const {
  for (const auto& [place, row] : tables_.scan(kEnrolmentPrefix)) {
    if (!ByteView(row.value).substr(0, 2 * kFingerprintBytes).contains(key)) continue;  // faster than decoding each row
    std::string other = place.substr(ByteView(kEnrolmentPrefix).size());
    if (other != name && decode_row<EnrolledKey>(&row).value_or(EnrolledKey{}).key == key) return other;
  }
  return {};
}

Enrolments::Hosts Enrolments::hosts_for(const std::string& name, const Enrolment& row) const {
  return certificate_names(course_of(tables_, name), [&] { return issuing_->hosts_of(row.certificate); });
}

uint64_t Enrolments::renewal_time(const std::string& name, const Enrolment& row) const {
  if (std::ranges::count(issuing_->trusted, row.issuer) == 0) return 0;
  if (row.issued > now() + 1h / 1ms) return 0;  // the clock of a manager was ahead
  if (!issuing_->has_hosts(row.certificate, hosts_for(name, row))) return 0;
  return row.issued + std::min<uint64_t>(row.until - row.issued, issuing_->certificate_life / 1ms) / 3;
}

Standing Enrolments::standing(const std::string& name, const StandingRequest& request) const {
  Standing out{.revocations = revocations_.document().digest};
  const auto row = find(name);
  if (!row || !issuing_ || request.certificate_end == 0) return out;
  const uint64_t at = now(), due = renewal_time(name, *row);
  out.renew = at >= due || request.certificate_end != row->until || invites_replacement(name, request.invitation);
  if (!out.renew) out.valid_ms = due - at;
  return out;
}

Result<Invitation> Enrolments::invitation_for(const std::string& name, const CertificateRequest& request) const {
  if (request.invitation.empty()) return fail(kNotAdmitted, "the gateway has no fleet.token");
  auto row = decode_row<Invitation>(tables_.find(kInvitationPrefix + request.invitation));
  // The time for the comparison of digests reveals nothing about the right proof.
  if (!row ||
      digest_of(crypto_, request.proof) !=
          digest_of(crypto_, crypto_.hmac(port::Hash::sha256, row->token, certificate_claim(name, request.public_key))))
    return fail(kNotAdmitted, "the token is unknown, has ended or was withdrawn");
  if (now() >= row->until) return fail(kNotAdmitted, "the token has expired");
  if (row->used >= row->uses) return fail(kNotAdmitted, "the token is used up");
  if (!mask_matches(row->names, name))
    return fail(kNotAdmitted, "the token is for " + row->names + ", not for " + name);
  return std::move(*row);
}

Result<Enrolments::Step> Enrolments::decide(const std::string& name, const CertificateRequest& request) const {
  if (!issuing_) return fail("fleet.no_issuer", kNoIssuer);
  if (!tables_.current()) return fail(table::errors::no_quorum, "the manager has no quorum");
  if (!mask_matches(issuing_->names, name))
    return fail(kNotAdmitted, "the issuer is for " + issuing_->names + ", not for " + name);
  const std::string key = issuing_->fingerprint(request.public_key);
  const std::string remedy = "; it needs a token of `posthouse fleet invite " + name + " --replace`";
  const auto invitation = invitation_for(name, request);
  const bool name_free = !tables_.find(kEnrolmentPrefix + name) || (invitation && invitation->replace);
  if (revocations_.contains(key)) {
    // Until revoke_again() has run, the thief's token may be valid again.
    if (invitation && name_free && tables_.find(kRevokedPrefix + key)) return Step::new_key;
    return fail(kNotAdmitted, "the key of the gateway is revoked" + remedy);
  }
  if (const auto row = find(name); row && row->key == key) {
    if (invitation && invitation->replace) return Step::new_key;  // the replaced machine has a copy of this key
    // A spare with old software sends no certificate, and cannot ask for the time. It ignores start dates only while
    // its clock is before that of its own certificate. If it asks early, its link fails, and a new certificate helps if
    // the cause is a late clock.
    const bool stuck = request.held.empty() && now() > row->issued + 1h / 1ms;
    if (now() < row->issued + issuing_->absent_max / 1ms)
      return now() < renewal_time(name, *row) && !stuck ? Step::keep : Step::renew;
    if (invitation) return Step::enrol;
    return fail(kNotAdmitted, "the gateway was absent for longer than fleet.manager.absent_max" + remedy);
  }
  if (!(invitation && name_free) && std::ranges::count(unknown_keys(tables_, name), key, &UnknownKey::key) > 0)
    return fail(kNotAdmitted,
                "the manager has no record of the gateway; run `posthouse fleet adopt " + name + "` there");
  PH_TRY(invitation);
  if (!name_free) return fail(kNotAdmitted, "the name belongs to another key" + remedy);
  // Rights belong to names, so a token for a wide pattern must not give a gateway those of a receiver.
  if (!tables_.find(kEnrolmentPrefix + name) && issuing_->is_receiver(name))
    return fail(kNotAdmitted, name + " is the name of a datacenter or relay; choose another node.name");
  PH_TRY(check_room());
  return other_holder(key, name).empty() ? Step::enrol : Step::new_key;
}

Result<> Enrolments::check_room() const {
  // Each enrolled key keeps its room in the list of revocations.
  const size_t rows = count_rows(tables_, kEnrolmentPrefix);
  if (rows >= issuing_->gateways_max + revocations_.size() || rows + revocations_.size() >= kRevocationsMax)
    return fail(kNotAdmitted, "the manager has its maximum of gateways (fleet.gateways_max)");
  return {};
}

void Enrolments::certify(const std::string& name, const CertificateRequest& request, const link::OnAnswer& done) {
  const auto step = decide(name, request);
  if (!step) return done(certificate_refusal(name, step.error()));
  if (*step == Step::new_key) {
    const std::string token = decode_row<Invitation>(tables_.find(kInvitationPrefix + request.invitation))->token;
    return done(certificate_answer({}, crypto_.hmac(port::Hash::sha256, token, new_key_claim(request.public_key))));
  }
  if (*step == Step::keep) return done(certificate_answer(find(name)->certificate));  // it is no secret
  const WallTime until = std::chrono::floor<std::chrono::seconds>(jobs_.loop.wall_now() + issuing_->certificate_life);
  const Enrolment fresh{.key = issuing_->fingerprint(request.public_key),
                        .invitation = request.invitation,
                        .enrolled = now(),
                        .issuer = issuing_->issuer,
                        .issued = now(),
                        .until = static_cast<uint64_t>(to_unix_ms(until))};
  const Hosts hosts = hosts_for(name, find(name).value_or(Enrolment{}));
  const auto sign = [=, &crypto = crypto_, issue = issuing_->issue]() -> Result<Enrolment> {
    if (!crypto.verify_ecdsa(port::Hash::sha256, request.public_key, certificate_claim(name, request.public_key),
                             request.signature))
      return fail(kNotAdmitted, "the request is not signed with its key");
    Enrolment row = fresh;
    PH_ASSIGN(row.certificate, issue(name, request.public_key, until, hosts));
    return row;
  };
  jobs_.run("certificates", sign, [=, this](const Result<Enrolment>& row) {
    row ? commit(name, request, *row, done) : done(certificate_refusal(name, row.error()));
  });
}

void Enrolments::commit(const std::string& name, const CertificateRequest& request, const Enrolment& fresh,
                        const link::OnAnswer& done) {
  tables_.update([=, this] { return record(name, request, fresh); },
                 [=, this](const Result<>& outcome) {
                   if (!outcome) return done(certificate_refusal(name, outcome.error()));
                   ++issued_;
                   log_info("certificate_issued", {{"gateway", name}, {"key", to_hex(fresh.key)}});
                   done(certificate_answer(fresh.certificate));
                 });
}

Result<table::Transaction> Enrolments::record(const std::string& name, const CertificateRequest& request,
                                              Enrolment fresh) const {
  PH_ASSIGN(const Step step, decide(name, request));
  if (step == Step::new_key) return fail(kNotAdmitted, "the key of the gateway is revoked, or has another name");
  const auto before = find(name);
  table::Transaction out;
  if (step == Step::enrol) {
    PH_ASSIGN(Invitation invitation, invitation_for(name, request));
    ++invitation.used;
    out = table::replace_row(tables_, kInvitationPrefix + request.invitation, encode_row(invitation));
    if (before && before->key != fresh.key) {
      revoke_replaced(name, before->key, out);
      await_replacement(tables_, name, now(), out);  // the old machine may have reported since the invitation
    }
    for (const UnknownKey& one : unknown_keys(tables_, name))
      if (invitation.replace && !one.key.empty() && one.key != fresh.key) revoke_replaced(name, one.key, out);
  } else {
    fresh.invitation = before->invitation;
    fresh.enrolled = before->enrolled;
  }
  const std::string key = kEnrolmentPrefix + name;
  return out.expect(kRevokedPrefix + fresh.key, 0).expect(key, tables_.revision_of(key)).put(key, encode_row(fresh));
}

void Enrolments::invite(const Invitation& invitation, table::Done done) {
  const auto plan = [this, invitation]() -> Result<table::Transaction> {
    using access::errors::invalid;
    const std::string& names = invitation.names;
    if (!issuing_) return fail(invalid, kNoIssuer);
    if (!is_name_mask(names) || !mask_matches(issuing_->names, names))
      return fail(invalid, "the issuer is for the names " + issuing_->names + ", not for " + names);
    if (!names.contains('*') && invitation.uses > 1) return fail(invalid, "several uses need a name pattern");
    if (names.contains('*') && invitation.replace) return fail(invalid, "a replacement needs the name of one gateway");
    if (!invitation.replace && tables_.find(kEnrolmentPrefix + names))
      return fail(invalid, names + " has enrolled before; --replace admits another key for this name");
    table::Transaction out;
    if (invitation.replace) await_replacement(tables_, names, now(), out);
    const size_t others = out.changes.size();
    for_each_row<Invitation>(tables_, kInvitationPrefix, [&, at = now()](const std::string& id, const Invitation& row) {
      if (at >= row.until && out.changes.size() + 1 < table::kChangesMax) out.remove(kInvitationPrefix + id);
    });
    if (count_rows(tables_, kInvitationPrefix) >= kInvitationsMax + out.changes.size() - others)
      return fail(access::errors::full, "there are " + std::to_string(kInvitationsMax) + " invitations");
    return out.put(kInvitationPrefix + invitation_id(crypto_, invitation.token), encode_row(invitation));
  };
  tables_.update(plan, std::move(done));
}

void Enrolments::uninvite(const std::string& id, table::Done done) {
  const auto plan = [this, id]() -> Result<table::Transaction> {
    if (!tables_.find(kInvitationPrefix + id)) return fail(access::errors::not_found, "the invitation " + id);
    return table::replace_row(tables_, kInvitationPrefix + id, std::nullopt);
  };
  tables_.update(plan, std::move(done));
}

// --- revocation and adoption

/// A key that another name has too stays valid, or the repair of a copied card would lock out its original.
void Enrolments::revoke_replaced(const std::string& name, const std::string& key, table::Transaction& in) const {
  if (other_holder(key, name).empty()) in.put(kRevokedPrefix + key, name);
}

/// A restore makes used tokens valid again. Returns the id of one that is withdrawn; empty if there is none.
std::string Enrolments::withdraw_invitations(const std::string& name, table::Transaction& in) const {
  std::string out;
  for_each_row<Invitation>(tables_, kInvitationPrefix, [&](const std::string& id, const Invitation& row) {
    if (row.names != name || row.used >= row.uses || in.changes.size() >= table::kChangesMax / 2) return;
    in.remove(kInvitationPrefix + id);
    out = id;
  });
  return out;
}

/// The row has no issuer, so its renewal is due. No certificate ends later than the row.
std::string Enrolments::row_without_certificate(const std::string& key) const {
  const uint64_t life = issuing_ ? issuing_->certificate_life / 1ms : 0;
  return encode_row(Enrolment{.key = key, .enrolled = now(), .issued = now(), .until = now() + life});
}

Result<std::vector<std::string>> Enrolments::chosen_unknown_keys(const std::string& name,
                                                                 const std::string& only) const {
  std::vector<std::string> out;
  for (const UnknownKey& one : unknown_keys(tables_, name)) {
    if (one.key.empty()) return fail(access::errors::invalid, name + ": " + unknown_key_remedy(name, one));
    if (only.empty() || only == to_hex(one.key)) out.push_back(one.key);
  }
  return out;
}

void Enrolments::revoke(const std::string& name, std::shared_ptr<std::string> withdrawn, table::Done done,
                        const std::string& only) {
  const auto plan = [this, name, only, withdrawn = std::move(withdrawn)]() -> Result<table::Transaction> {
    table::Transaction out;
    PH_ASSIGN(std::vector<std::string> keys, chosen_unknown_keys(name, only));
    if (!keys.empty() && revocations_.size() + count_rows(tables_, kEnrolmentPrefix) + keys.size() > kRevocationsMax)
      return fail(access::errors::full, "the list of revocations is full; replace the issuer");
    if (withdrawn && !keys.empty()) *withdrawn = withdraw_invitations(name, out);
    const auto row = find(name);
    if (row && (only.empty() || only == to_hex(row->key))) {
      keys.push_back(row->key);
      const auto invitation = decode_row<Invitation>(tables_.find(kInvitationPrefix + row->invitation));
      if (withdrawn && invitation && invitation->used < invitation->uses && now() < invitation->until) {
        out.remove(kInvitationPrefix + row->invitation);
        *withdrawn = row->invitation;
      }
    }
    if (keys.empty())
      return fail(access::errors::not_found, "an enrolled gateway " + name + (only.empty() ? "" : " with this key"));
    for (const std::string& key : keys) {
      if (const std::string other = other_holder(key, name);
          only.empty() && !other.empty() && !revocations_.contains(key))
        return fail(access::errors::invalid,
                    fmt::format("{0} has the same key as {1}; add `--key {2}` to revoke both, or give {0} its own key "
                                "with `posthouse fleet invite {0} --replace`",
                                name, other, to_hex(key)));
      out.put(kRevokedPrefix + key, name);
    }
    if (!row) out.put(kEnrolmentPrefix + name, row_without_certificate(keys.front()));  // the name stays taken
    for (const char* prefix : {kEnrolmentPrefix, kUnknownPrefix})
      out.expect(prefix + name, tables_.revision_of(prefix + name));
    return out;
  };
  tables_.update(plan, std::move(done));
}

void Enrolments::revoke_again(const std::string& name, const std::string& key, table::Done done) {
  const auto plan = [this, name, key]() -> Result<table::Transaction> {
    if (tables_.find(kRevokedPrefix + key)) return fail(access::errors::exists, "the revocation");
    table::Transaction out = table::replace_row(tables_, kRevokedPrefix + key, name);
    withdraw_invitations(name, out);
    if (!tables_.find(kEnrolmentPrefix + name))
      out.expect(kEnrolmentPrefix + name, 0).put(kEnrolmentPrefix + name, row_without_certificate(key));
    return out;
  };
  tables_.update(plan, std::move(done));
}

void Enrolments::adopt(const std::string& name, const std::string& only, std::shared_ptr<Adoption> result,
                       table::Done done) {
  const auto plan = [this, name, only, result = std::move(result)]() -> Result<table::Transaction> {
    using access::errors::invalid;
    if (!issuing_) return fail(invalid, kNoIssuer);
    PH_ASSIGN(const std::vector<std::string> keys, chosen_unknown_keys(name, only));
    if (keys.empty())
      return fail(access::errors::not_found,
                  "an unknown certificate of " + name + (only.empty() ? "" : " with this key"));
    if (keys.size() > 1)
      return fail(invalid, name + " has several unknown keys; choose one of `posthouse fleet certificates` with --key");
    if (!mask_matches(issuing_->names, name))
      return fail(invalid, "the issuer is for the names " + issuing_->names + ", not for " + name);
    if (const std::string other = other_holder(keys.front(), name); !other.empty())
      return fail(invalid, "the key belongs to " + other + "; " + name + " needs a new token");
    if (const auto room = check_room(); !room) return fail(access::errors::full, room.error().detail);
    *result = {keys.front(), find(name).value_or(Enrolment{}).key};
    table::Transaction out = table::replace_row(tables_, kEnrolmentPrefix + name, row_without_certificate(result->key));
    if (!result->replaced.empty()) revoke_replaced(name, result->replaced, out);
    withdraw_invitations(name, out);
    return out.expect(kRevokedPrefix + result->key, 0);
  };
  tables_.update(plan, std::move(done));
}

}  // namespace ph::fleet

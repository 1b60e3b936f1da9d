#include "service/fleet/enrolments.h"

#include <algorithm>

#include "base/log.h"
#include "base/mask.h"
#include "base/name.h"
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

uint64_t Enrolments::renewal_time(const Enrolment& row) const {
  if (std::ranges::count(issuing_->trusted, row.issuer) == 0) return 0;
  if (row.issued > now() + 1h / 1ms) return 0;  // the clock of a manager was ahead
  return row.issued + std::min<uint64_t>(row.until - row.issued, issuing_->certificate_life / 1ms) / 3;
}

Standing Enrolments::standing(const std::string& name, const StandingRequest& request) const {
  Standing out{.revocations = revocations_.document().digest};
  const auto row = find(name);
  if (!row || !issuing_ || request.certificate_end == 0) return out;
  const uint64_t at = now(), due = renewal_time(*row);
  out.renew = at >= due || request.certificate_end != row->until;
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
    if (invitation && name_free) return Step::new_key;
    return fail(kNotAdmitted, "the key of the gateway is revoked" + remedy);
  }
  if (const auto row = find(name); row && row->key == key) {
    if (now() < row->issued + issuing_->absent_max / 1ms) return now() < renewal_time(*row) ? Step::keep : Step::renew;
    if (invitation) return Step::enrol;
    return fail(kNotAdmitted, "the gateway was absent for longer than fleet.manager.absent_max" + remedy);
  }
  PH_TRY(invitation);
  if (!name_free) return fail(kNotAdmitted, "the name belongs to another key" + remedy);
  // Each enrolled key keeps its room in the list of revocations.
  const size_t rows = count_rows(tables_, kEnrolmentPrefix);
  if (rows >= issuing_->gateways_max + revocations_.size() || rows + revocations_.size() >= kRevocationsMax)
    return fail(kNotAdmitted, "the manager has its maximum of gateways (fleet.gateways_max)");
  return Step::enrol;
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
  const auto sign = [=, &crypto = crypto_, issue = issuing_->issue]() -> Result<Enrolment> {
    if (!crypto.verify_ecdsa(port::Hash::sha256, request.public_key, certificate_claim(name, request.public_key),
                             request.signature))
      return fail(kNotAdmitted, "the request is not signed with its key");
    Enrolment row = fresh;
    PH_ASSIGN(row.certificate, issue(name, request.public_key, until));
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
  if (step == Step::new_key) return fail(kNotAdmitted, "the key of the gateway is revoked");
  const auto before = find(name);
  table::Transaction out;
  if (step == Step::enrol) {
    PH_ASSIGN(Invitation invitation, invitation_for(name, request));
    ++invitation.used;
    out = table::replace_row(tables_, kInvitationPrefix + request.invitation, encode_row(invitation));
    if (before && before->key != fresh.key) out.put(kRevokedPrefix + before->key, name);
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
    if (!names.contains('*') && invitation.uses > 1) return fail(invalid, "several uses need a mask of names");
    if (names.contains('*') && invitation.replace) return fail(invalid, "a replacement needs the name of one gateway");
    if (!invitation.replace && tables_.find(kEnrolmentPrefix + names))
      return fail(invalid, names + " has enrolled before; --replace admits another key for this name");
    table::Transaction out;
    for_each_row<Invitation>(tables_, kInvitationPrefix, [&, at = now()](const std::string& id, const Invitation& row) {
      if (at >= row.until && out.changes.size() + 1 < table::kChangesMax) out.remove(kInvitationPrefix + id);
    });
    if (count_rows(tables_, kInvitationPrefix) >= kInvitationsMax + out.changes.size())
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

void Enrolments::revoke(const std::string& name, std::shared_ptr<std::string> withdrawn, table::Done done) {
  const auto plan = [this, name, withdrawn = std::move(withdrawn)]() -> Result<table::Transaction> {
    const auto row = find(name);
    if (!row) return fail(access::errors::not_found, "an enrolled gateway " + name);
    table::Transaction out;
    const auto invitation = decode_row<Invitation>(tables_.find(kInvitationPrefix + row->invitation));
    if (withdrawn && invitation && invitation->used < invitation->uses && now() < invitation->until) {
      out.remove(kInvitationPrefix + row->invitation);
      *withdrawn = row->invitation;
    }
    return out.expect(kEnrolmentPrefix + name, tables_.revision_of(kEnrolmentPrefix + name))
        .put(kRevokedPrefix + row->key, name);
  };
  tables_.update(plan, std::move(done));
}

}  // namespace ph::fleet

#include "service/fleet/identity_desk.h"

#include <ranges>

#include "base/log.h"
#include "base/mask.h"
#include "core/fleet/clock_offset.h"

namespace ph::fleet {
namespace {

constexpr size_t kNonceMax = 32;
constexpr uint64_t kUnknownPollMs = 20'000;  // so that the renewal follows an adoption soon

}  // namespace

IdentityDesk::IdentityDesk(table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs,
                           Enrolments& enrolments, KeptReceipts& receipts)
    : tables_(tables),
      crypto_(crypto),
      jobs_(jobs),
      enrolments_(enrolments),
      receipts_(receipts),
      unknown_(tables, jobs.loop),
      run_(static_cast<uint32_t>(1 + jobs.loop.random().below(1U << 27))),
      watch_(tables.watch(kRevokedPrefix, [this](const table::Keys& rows) { make_receipts(rows); })) {}

bool IdentityDesk::serve(const link::Ask& ask, const link::OnAnswer& done) {
  using Kind = link::Ask::Kind;
  if (ask.kind == Kind::certificate) {
    const auto request = peer::unpack<CertificateRequest>(ask.body);
    if (!request || request->nonce.size() > kNonceMax) return false;
    request->nonce.empty() ? certify(ask.origin, *request, done) : prove_time(*request, done);
  } else if (ask.kind == Kind::standing) {
    const auto request = peer::unpack<StandingRequest>(ask.body);
    if (!request) return false;
    done(standing(ask.origin, *request));
  } else if (ask.kind == Kind::receipts) {
    const auto theirs = peer::unpack<ReceiptList>(ask.body);
    if (!theirs || theirs->all.size() > ReceiptList::kAtMember) return false;
    done(exchange(*theirs));
  } else if (is_witness(ask)) {
    unknown_.seen(ask.origin, ask.body);
    done(link::Answer::of({}));
  } else {
    return false;
  }
  return true;
}

// --- certificates

/// No receiver sees a certificate that has expired, so a refused request is examined.
void IdentityDesk::certify(const std::string& name, const CertificateRequest& request, const link::OnAnswer& done) {
  enrolments_.certify(name, request, [=, this](const link::Answer& answer) {
    const auto& issuing = enrolments_.issuing();
    if (answer.status != link::Answer::Status::refused || request.held.empty() || !issuing) return done(answer);
    const auto verify = [=, &crypto = crypto_, has_issued = issuing->has_issued]() -> Result<bool> {
      return has_issued(request.held, name, request.public_key) &&
             crypto.verify_ecdsa(port::Hash::sha256, request.public_key, certificate_claim(name, request.public_key),
                                 request.signature);
    };
    jobs_.run("certificates", verify,
              [=, this, key = issuing->fingerprint(request.public_key)](const Result<bool>& ours) {
                if (ours.value_or(false)) unknown_.seen(name, key);
                done(answer);
              });
  });
}

link::Answer IdentityDesk::standing(const std::string& name, const StandingRequest& request) {
  const std::vector<UnknownKey> unknown = unknown_keys(tables_, name);
  const auto row = decode_row<Enrolment>(tables_.find(kEnrolmentPrefix + name));
  const bool awaits_adoption =
      !unknown.empty() && !unknown.front().key.empty() && (!row || row->until != request.certificate_end);
  if (!awaits_adoption && enrolments_.is_revoked(name))
    return link::Answer::refused("the key of the gateway is revoked");
  // A relay must fetch the revocations from a manager that has all of them.
  if (request.current && !tables_.current()) return link::Answer::unavailable("the manager has no quorum");
  Standing out = enrolments_.standing(name, request);
  const auto& issuing = enrolments_.issuing();
  if (awaits_adoption) {
    out.renew = enrolments_.invites_replacement(name, request.invitation) ||
                (row && row->certificate.empty() && !enrolments_.is_revoked(name));
    out.valid_ms = kUnknownPollMs;
  } else if (!row && request.certificate_end != 0 && issuing && mask_matches(issuing->names, name)) {
    unknown_.seen(name, {});
    out.renew = request.clock != 0;  // the request for the renewal has the certificate
    out.valid_ms = kUnknownPollMs;
  }
  if (request.clock != 0) out.clock = now();
  if (row && request.certificate_end != 0) note_clock(name, clock_offset(request.clock, out.clock));
  // A snapshot replaces the tables after a recovery of the cluster, which does not restart each node.
  if (request.clock != 0 && request.current) out.run = run_ + static_cast<uint32_t>(tables_.counters().snapshots);
  return link::Answer::of(peer::pack(out));
}

void IdentityDesk::add_differences(const std::string& name, std::vector<Difference>& to) const {
  if (const std::vector<UnknownKey> keys = unknown_keys(tables_, name); !keys.empty())
    to.push_back({"certificate_unknown", "the manager has no record of its certificate",
                  unknown_key_remedy(name, keys.front())});
  if (const auto offset = stored_offset(name); offset != 0s && !enrolments_.is_revoked(name))
    to.push_back({"clock", clock_offset_text(offset), "check the time servers of the gateway, and of the manager"});
}

// --- clocks

void IdentityDesk::prove_time(const CertificateRequest& request, const link::OnAnswer& done) const {
  const auto& issuing = enrolments_.issuing();
  if (!issuing) return done(link::Answer::unavailable("this node has no fleet.manager.issuer_key"));
  TimeProof proof{.time = now(), .issuer = issuing->certificate};
  const std::string claim = time_claim(request.nonce, proof.time);
  if (const auto invitation = decode_row<Invitation>(tables_.find(kInvitationPrefix + request.invitation)))
    proof.proof = crypto_.hmac(port::Hash::sha256, invitation->token, claim);
  const auto sign = [proof, claim, sign_with_key = issuing->sign]() -> Result<std::string> {
    TimeProof out = proof;
    PH_ASSIGN(out.signature, sign_with_key(claim));
    return peer::pack(out);
  };
  jobs_.run("time", sign, [done](const Result<std::string>& body) {
    done(body ? link::Answer::of(*body) : link::Answer::unavailable(body.error().detail));
  });
}

std::chrono::seconds IdentityDesk::stored_offset(const std::string& name) const {
  const ClockRow row = decode_row<ClockRow>(tables_.find(kClockPrefix + name)).value_or(ClockRow{});
  return std::chrono::seconds(row.seconds) * (row.late ? -1 : 1);
}

void IdentityDesk::note_clock(const std::string& name, std::chrono::seconds offset) {
  const std::string key = kClockPrefix + name;
  if (std::chrono::abs(offset - stored_offset(name)) < 1min) return;
  if (writing_.size() >= kOpenWritesMax || !writing_.insert(key).second) return;
  const ClockRow row{static_cast<uint64_t>(std::chrono::abs(offset).count()), offset < 0s};
  tables_.write(table::replace_row(tables_, key, offset == 0s ? std::nullopt : std::optional(encode_row(row))),
                [this, key](const Result<>&) { writing_.erase(key); });
}

// --- receipts

void IdentityDesk::make_receipts(const table::Keys& rows) {
  const ReceiptList& own = receipts_.list();
  const uint64_t at = std::max(now(), own.all.empty() ? 0 : own.all.front().at + 1);  // the clock may have gone back
  std::vector<Receipt> fresh;
  for (const std::string& place : rows | std::views::take(ReceiptList::kAtManager)) {
    const std::string key = place.substr(ByteView(kRevokedPrefix).size());
    if (const table::Row* row = tables_.find(place); row && !own.find(key)) fresh.push_back({key, row->value, at});
  }
  receipts_.add(fresh, ReceiptList::kAtManager);
}

link::Answer IdentityDesk::exchange(const ReceiptList& theirs) {
  if (!enrolments_.issuing()) return link::Answer::unavailable("this node has no fleet.manager.issuer_key");
  // The time for the comparison of digests reveals nothing about the right seal.
  const auto is_sealed = [&](const Receipt& one) {
    return digest_of(crypto_, one.seal) == digest_of(crypto_, enrolments_.seal_of(one));
  };
  std::vector<Receipt> forgotten;
  for (const Receipt& one : theirs.all)
    if (!tables_.find(kRevokedPrefix + one.key) && is_sealed(one)) forgotten.push_back({one.key, one.name, one.at});
  receipts_.add(forgotten, ReceiptList::kAtManager);
  ReceiptList out;
  for (const Receipt& own : receipts_.list().all | std::views::take(ReceiptList::kAtMember))
    if (const Receipt* const held = theirs.find(own.key); !held || !is_sealed(*held))
      out.all.push_back({own.key, own.name, own.at, enrolments_.seal_of(own)});
  return link::Answer::of(peer::pack(out));
}

void IdentityDesk::tick() {
  unknown_.tick();
  if (!tables_.current()) return;
  for (const Receipt& one : receipts_.list().all) {
    const std::string key = kRevokedPrefix + one.key;
    if (tables_.find(key) || writing_.size() >= kOpenWritesMax || !writing_.insert(key).second) continue;
    enrolments_.revoke_again(one.name, one.key, [this, key, name = one.name](const Result<>& outcome) {
      writing_.erase(key);
      if (outcome) log_warn("revocation_restored", {{"gateway", name}});
    });
  }
}

}  // namespace ph::fleet

// Enrolments: invitations, certificates and revocations at a manager (core/fleet/docs/enrolment.md). Each change is one
// conditional transaction, so any manager of a cluster can make it. Event plane's loop.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "core/fleet/receipts.h"
#include "service/fleet/jobs.h"
#include "service/fleet/revocations.h"

namespace ph::fleet {

/// Returns the public name of a token.
inline std::string invitation_id(const port::Crypto& crypto, ByteView token) {
  return digest_of(crypto, token).substr(0, 12);
}

class Enrolments {
 public:
  static constexpr size_t kInvitationsMax = 20'000;

  using Hosts = std::vector<std::string>;
  struct Issuing {
    std::string names;                 // mask
    std::string issuer;                // digest of its certificate
    std::vector<std::string> trusted;  // digests of all issuers
    Duration certificate_life{};
    Duration absent_max{};
    size_t gateways_max = 0;
    std::function<std::string(ByteView public_key)> fingerprint;
    /// Returns a certificate. Runs as a job.
    std::function<Result<std::string>(const std::string& name, ByteView public_key, WallTime until, const Hosts&)>
        issue;
    /// Returns true if `issue` has made the certificate for these hosts.
    std::function<bool(ByteView certificate, const Hosts&)> has_hosts;
    std::function<Hosts(ByteView certificate)> hosts_of;
    /// Returns true for the name of a manager, datacenter or relay.
    std::function<bool(const std::string& name)> is_receiver;
    std::string certificate;  // of the issuer, DER
    std::string secret;       // for the seals of receipts; equal on all managers with the issuer's key
    /// Returns a signature with the issuer's key. Runs as a job.
    std::function<Result<std::string>(ByteView bytes)> sign;
    /// Returns true if a trusted issuer has signed the certificate, and it has this name and key. Runs as a job.
    std::function<bool(ByteView certificate, const std::string& name, ByteView public_key)> has_issued;
  };
  struct Adoption {
    std::string key, replaced;  // fingerprints; `replaced` is empty if the name had no key
  };

  Enrolments(table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs, Revocations& revocations)
      : tables_(tables), crypto_(crypto), jobs_(jobs), revocations_(revocations) {}
  /// nullopt: the node has no key of an issuer.
  void configure(std::optional<Issuing> issuing) { issuing_ = std::move(issuing); }

  void certify(const std::string& name, const CertificateRequest& request, const link::OnAnswer& done);
  Standing standing(const std::string& name, const StandingRequest& request) const;
  bool is_revoked(const std::string& name) const;
  /// Returns true if the invitation with this id is open, and admits another key for the name.
  bool invites_replacement(const std::string& name, const std::string& id) const;
  /// Returns an empty text if the node has no key of an issuer.
  std::string seal_of(const Receipt& receipt) const;
  const std::optional<Issuing>& issuing() const { return issuing_; }
  uint64_t issued() const { return issued_; }

  // Errors: access.*, table.*
  void invite(const Invitation& invitation, table::Done done);
  void uninvite(const std::string& id, table::Done done);
  /// Also withdraws the invitation of the gateway if it has uses left, because the gateway has its token. `withdrawn`
  /// gets its id; null keeps the invitation. `only` selects a key in hexadecimal; empty: all keys of the name.
  void revoke(const std::string& name, std::shared_ptr<std::string> withdrawn, table::Done done,
              const std::string& only = {});
  /// Repeats a revocation that a restore has removed from the tables.
  void revoke_again(const std::string& name, const std::string& key, table::Done done);
  /// Enrols an unknown key, and revokes the key that the name had. `only` is as in revoke().
  void adopt(const std::string& name, const std::string& only, std::shared_ptr<Adoption> result, table::Done done);

 private:
  enum class Step : uint8_t { keep, renew, enrol, new_key };

  uint64_t now() const { return static_cast<uint64_t>(to_unix_ms(jobs_.loop.wall_now())); }
  std::optional<Enrolment> find(const std::string& name) const;
  std::string other_holder(const std::string& key, const std::string& name) const;
  Result<std::vector<std::string>> chosen_unknown_keys(const std::string& name, const std::string& only) const;
  std::string row_without_certificate(const std::string& key) const;
  std::string withdraw_invitations(const std::string& name, table::Transaction& in) const;
  void revoke_replaced(const std::string& name, const std::string& key, table::Transaction& in) const;
  Hosts hosts_for(const std::string& name, const Enrolment& row) const;
  uint64_t renewal_time(const std::string& name, const Enrolment& row) const;
  Result<> check_room() const;
  Result<Invitation> invitation_for(const std::string& name, const CertificateRequest& request) const;
  Result<Step> decide(const std::string& name, const CertificateRequest& request) const;
  Result<table::Transaction> record(const std::string& name, const CertificateRequest& request, Enrolment fresh) const;
  void commit(const std::string& name, const CertificateRequest& request, const Enrolment& fresh,
              const link::OnAnswer& done);

  table::TableStore& tables_;
  const port::Crypto& crypto_;
  const Jobs jobs_;
  Revocations& revocations_;
  std::optional<Issuing> issuing_;
  uint64_t issued_ = 0;
};

}  // namespace ph::fleet

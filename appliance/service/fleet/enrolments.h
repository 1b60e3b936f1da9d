// Enrolments: invitations, certificates and revocations at a manager (core/fleet/docs/enrolment.md). Each change is one
// conditional transaction, so any manager of a cluster can make it. Event plane's loop.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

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

  struct Issuing {
    std::string names;                 // mask
    std::string issuer;                // digest of its certificate
    std::vector<std::string> trusted;  // digests of all issuers
    Duration certificate_life{};
    Duration absent_max{};
    size_t gateways_max = 0;
    std::function<std::string(ByteView public_key)> fingerprint;
    /// Returns a certificate. Runs as a job.
    std::function<Result<std::string>(const std::string& name, ByteView public_key, WallTime until)> issue;
  };

  Enrolments(table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs, Revocations& revocations)
      : tables_(tables), crypto_(crypto), jobs_(jobs), revocations_(revocations) {}
  /// nullopt: the node has no key of an issuer.
  void configure(std::optional<Issuing> issuing) { issuing_ = std::move(issuing); }

  void certify(const std::string& name, const CertificateRequest& request, const link::OnAnswer& done);
  Standing standing(const std::string& name, const StandingRequest& request) const;
  bool is_revoked(const std::string& name) const;
  uint64_t issued() const { return issued_; }

  // Errors: access.*, table.*
  void invite(const Invitation& invitation, table::Done done);
  void uninvite(const std::string& id, table::Done done);
  /// Also withdraws the invitation of the gateway if it has uses left, because the gateway has its token. `withdrawn`
  /// gets its id; null keeps the invitation.
  void revoke(const std::string& name, std::shared_ptr<std::string> withdrawn, table::Done done);

 private:
  enum class Step : uint8_t { keep, renew, enrol, new_key };

  uint64_t now() const { return static_cast<uint64_t>(to_unix_ms(jobs_.loop.wall_now())); }
  std::optional<Enrolment> find(const std::string& name) const;
  uint64_t renewal_time(const Enrolment& row) const;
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

// Member: the decisions of a node that has a fleet.upstream. It asks the manager for renewals, revocations and the
// time, and returns the facts that a restored manager has lost. Event plane's loop.
//
// The file fleet/revoked has a version byte, and then the fingerprints of the revoked keys.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "service/admin/alarms.h"
#include "service/fleet/kept_receipts.h"
#include "service/fleet/member_certificate.h"
#include "service/fleet/member_clock.h"
#include "service/fleet/member_witness.h"

namespace ph::fleet {

class Member {
 public:
  static constexpr int kPollsBeforeAlarm = 5;

  Member(MemberHost& host, port::Loop& loop, const port::Crypto& crypto, Revocations& revocations,
         KeptReceipts& receipts);

  /// Reads the stored revocations. Errors: file.*, fleet.bad_revocations.
  Result<> load();
  /// Call it at the start, and after each change of the settings.
  void configure();
  /// Call it once a second.
  void tick();
  void add_alarms(std::vector<admin::Alarm>& to) const;

  MemberWitness& witness() { return witness_; }
  const MemberWitness& witness() const { return witness_; }
  const MemberClock& clock() const { return clock_; }
  MemberHost::End certificate_end() const { return certificate_.end(); }
  std::optional<WallTime> contact() const { return contact_; }
  const std::string& trouble() const { return certificate_.trouble().empty() ? trouble_ : certificate_.trouble(); }

 private:
  const settings::Fleet& options() const { return host_.options(); }
  void take_standing(const link::Answer& answer);
  void exchange_receipts(const std::string& digest);
  void fetch_revocations(const std::shared_ptr<Document>& list);
  void store_revocations(const Document& list);
  void end_contact(const std::string& trouble, Duration pause);

  MemberHost& host_;
  port::Loop& loop_;
  const port::Crypto& crypto_;
  Revocations& revocations_;
  KeptReceipts& receipts_;
  MemberCertificate certificate_;
  MemberClock clock_;
  MemberWitness witness_;

  bool asking_ = false;
  Instant due_{};
  std::optional<WallTime> contact_;
  std::string trouble_;  // of the last attempt
  Instant trouble_since_{};
  std::string invitation_;          // as in StandingRequest
  std::string stored_revocations_;  // digest at the manager
  std::string exchanged_;           // that digest at the last exchange of receipts
  bool late_or_early_ = false;      // the clock, at the last request
};

}  // namespace ph::fleet

// IdentityDesk: answers the requests about certificates, revocations and the time at a manager, and compares them with
// its tables, which a restore may have set back (core/fleet/docs/enrolment.md). Event plane's loop.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "core/fleet/record.h"
#include "service/fleet/enrolments.h"
#include "service/fleet/kept_receipts.h"
#include "service/fleet/unknown_keys.h"

namespace ph::fleet {

class IdentityDesk {
 public:
  /// Unfinished writes of clock offsets and of restored revocations. Further ones follow at a later request or tick.
  static constexpr size_t kOpenWritesMax = 32;

  IdentityDesk(table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs, Enrolments& enrolments,
               KeptReceipts& receipts);

  /// Returns false, and does not call `done`, for a request of another kind or a damaged one.
  bool serve(const link::Ask& ask, const link::OnAnswer& done);
  /// Call it once a second, on a manager.
  void tick();
  void add_differences(const std::string& name, std::vector<Difference>& to) const;
  UnknownKeys& unknown() { return unknown_; }
  const UnknownKeys& unknown() const { return unknown_; }

 private:
  uint64_t now() const { return static_cast<uint64_t>(to_unix_ms(jobs_.loop.wall_now())); }
  void certify(const std::string& name, const CertificateRequest& request, const link::OnAnswer& done);
  void prove_time(const CertificateRequest& request, const link::OnAnswer& done) const;
  link::Answer standing(const std::string& name, const StandingRequest& request);
  std::chrono::seconds stored_offset(const std::string& name) const;
  void note_clock(const std::string& name, std::chrono::seconds offset);
  link::Answer exchange(const ReceiptList& theirs);
  void make_receipts(const table::Keys& rows);

  table::TableStore& tables_;
  const port::Crypto& crypto_;
  const Jobs jobs_;
  Enrolments& enrolments_;
  KeptReceipts& receipts_;
  UnknownKeys unknown_;
  uint32_t run_;                   // as in Standing
  std::set<std::string> writing_;  // keys of rows
  std::shared_ptr<void> watch_;
};

}  // namespace ph::fleet

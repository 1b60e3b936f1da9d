// FleetMember: gives the member of a fleet (service/fleet/member.h) the upstream, the TLS contexts and the files of
// this process. Event plane's loop.
#pragma once

#include "daemon/fleet_parts.h"
#include "service/fleet/member_host.h"

namespace ph {

class FleetMember final : public fleet::MemberHost {
 public:
  explicit FleetMember(const FleetParts& parts) : parts_(parts) {}

  const settings::Settings& in_use() const override { return parts_.in_use(); }
  const settings::Fleet& options() const override;
  void ask(link::Ask ask, fleet::Way way, link::OnAnswer done) override;
  bool trusts_issuer() const override;
  Result<std::optional<std::string>> read(const std::string& name, size_t bytes_max) const override;
  void write(const std::string& name, std::string bytes, Done<> done) override;
  End certificate_end() const override;
  std::string invitation() const override;
  void make_request(Done<std::string> done) override;
  void install(std::string answer, Done<End> done) override;
  uint64_t date_refusals() const override { return parts_.trust.date_refusals; }
  void verify(fleet::TimeProof proof, std::string nonce, Done<> done) override;
  void use_time(std::optional<WallTime> now) override;

 private:
  void forget_refusals() const;

  const FleetParts parts_;
};

}  // namespace ph

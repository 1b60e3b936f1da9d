// MemberWitness: reports the certificates of a relay's gateways towards the manager, which sees none of them. It
// repeats all reports when the manager may have been restored, because the gateways' links survive that. Event plane's
// loop.
#pragma once

#include <set>
#include <string>
#include <utility>

#include "service/fleet/member_host.h"
#include "service/fleet/revocations.h"

namespace ph::fleet {

class MemberWitness {
 public:
  static constexpr size_t kKeysMax = kRevocationsMax;  // further ones are counted
  static constexpr size_t kOpenMax = 256;              // reports under way, and so in each second

  MemberWitness(MemberHost& host, const Revocations& revocations) : host_(host), revocations_(revocations) {}

  void seen(const std::string& name, const std::string& key);
  /// Takes Standing::run.
  void heard(uint32_t run);
  /// Call it once a second.
  void tick();
  uint64_t dropped() const { return dropped_; }

 private:
  using Sightings = std::set<std::pair<std::string, std::string>>;  // name and key

  MemberHost& host_;
  const Revocations& revocations_;
  Sightings all_, unsent_;
  uint32_t run_ = 0;
  bool reachable_ = false;
  size_t open_ = 0;
  uint64_t dropped_ = 0;
};

}  // namespace ph::fleet

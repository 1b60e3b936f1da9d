// UplinkProbe: finds out whether an interface reaches an upstream, with as few bytes as possible (docs/uplinks.md).
#pragma once

#include <cstdint>
#include <future>
#include <map>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "base/time.h"
#include "core/security/address.h"
#include "core/settings/settings.h"
#include "host/system/uplink_routing.h"

namespace ph::host {

class UplinkProbe {
 public:
  /// Takes the upstreams from the settings, and looks up their names in the background. Call it once in each round.
  void follow(const settings::Settings& settings, const settings::System& system);
  /// Blocks for at most 15 s. Returns true also if no upstream needs an uplink.
  bool reaches(const std::string& uplink, const UplinkRouting& routing);

 private:
  struct Target {
    security::Address address;
    uint16_t port = 0;
    auto operator<=>(const Target&) const = default;
  };
  using Names = std::map<std::string, std::vector<security::Address>>;

  bool unresolved() const;
  void refresh(const std::set<std::string>& hosts);
  bool has_traffic(const std::string& sockets, const std::vector<Target>& targets) const;
  bool answers(const std::string& uplink, const Target& target) const;

  Duration interval_{};
  std::set<Target> targets_;
  std::set<Target> name_servers_;   // while a name has no address
  std::optional<Target> answered_;  // most recently, over any uplink
  std::minstd_rand random_;         // selects further targets
  bool failed_ = false;             // a check of the selected uplink, since the last lookup
  Names names_;  // the last addresses that were found; the name server may be behind the failed uplink
  std::future<Names> lookup_;
  uint64_t rounds_since_lookup_ = 0;
};

}  // namespace ph::host

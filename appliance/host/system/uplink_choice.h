// UplinkChoice: decides which uplink carries the traffic, and when each is checked (docs/uplinks.md). Pure: time passes
// in rounds, and the caller performs the checks.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "host/system/network_model.h"

namespace ph::host {

inline constexpr unsigned kFailoverAfter = 3;  // failed checks in a row
inline constexpr unsigned kFailbackAfter = 6;  // successful ones
// Rounds between two checks of a backup, which may be metered.
inline constexpr uint64_t kNeededBackupRounds = 6;
inline constexpr uint64_t kFailedBackupRounds = 60;
inline constexpr uint64_t kIdleBackupRounds = 360;

/// The metric of the default route, by interface.
using UplinkMetrics = std::map<std::string, uint32_t>;

/// Returns the devices with a default gateway, or with a metric for that of DHCP; none if no default route has a
/// metric.
UplinkMetrics declared_uplinks(const std::vector<NetworkDevice>& devices);

class UplinkChoice {
 public:
  using Reaches = std::function<bool(const std::string& uplink)>;

  /// `active`: the choice of an earlier process, or empty.
  UplinkChoice(const UplinkMetrics& declared, std::string active);

  /// `routed`: the interfaces that have a default route now.
  void round(const UplinkMetrics& routed, const Reaches& reaches);
  const std::string& active() const { return active_; }
  /// Returns the texts of the alarms, by interface.
  std::map<std::string, std::string> faults() const;

 private:
  struct Uplink {
    std::string name;
    uint32_t metric = 0;
    bool declared = false;  // false: a lease has a gateway, which may be that of a closed plant network
    bool routed = false;
    unsigned failures = 0;
    unsigned successes = 0;
    std::optional<uint64_t> checked;  // round

    bool down() const { return failures == kFailoverAfter; }
  };

  void follow(const UplinkMetrics& routed);
  bool due(const Uplink& uplink, uint64_t rounds) const;
  bool check(Uplink& uplink, const Reaches& reaches) const;
  void fail_over(Uplink& from, const Reaches& reaches);

  std::vector<Uplink> uplinks_;  // by metric; one is the active one
  std::string active_;
  uint64_t round_ = 0;
};

}  // namespace ph::host

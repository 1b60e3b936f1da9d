// Compares the running machine with its table [system], for the alarm machine_differs and the console. A successful
// `system apply` proves little: networkd accepts the settings of a card that does not exist, and applies others later.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "core/settings/system.h"
#include "host/system/cards.h"
#include "host/system/network_model.h"

namespace ph::host {

/// Texts by their subject, such as "interface enp1s0".
using MachineDifferences = std::map<std::string, std::string>;

struct RunningLink {
  bool carrier = false;
  uint32_t mtu = 0;
  std::vector<std::string> addresses;  // with their prefix length
  std::vector<NetworkRoute> routes{};
};

struct RunningMachine {
  CardFacts cards;
  std::map<std::string, RunningLink> links;       // by name, with VLANs and bonds
  std::string apply_fault;                        // of the last `system apply`
  std::vector<security::Address> name_servers{};  // that systemd-resolved uses
};

/// Pure.
MachineDifferences compare_machine(const settings::System& system, const RunningMachine& machine);
/// Returns the configured cards that the machine lacks. Pure.
MachineDifferences absent_cards(const settings::System& system, const RunningMachine& machine);

RunningMachine read_running_machine(const settings::System& system);

/// Reports the differences that last, because networkd needs some seconds after a boot or a change.
class DifferenceWatch {
 public:
  static constexpr Duration kInterval = std::chrono::seconds(10);

  /// Compares this machine with the settings in use, if the interval is over.
  void sample(const std::optional<settings::System>& configured, Instant now);
  const MachineDifferences& lasting() const { return lasting_; }

 private:
  std::optional<Instant> sampled_;
  MachineDifferences previous_, lasting_;
};

}  // namespace ph::host

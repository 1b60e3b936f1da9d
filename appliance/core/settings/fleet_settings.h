// The values of [fleet] and its inner tables. fleet.cc has their keys and descriptions.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "core/fleet/options.h"
#include "core/settings/upstream.h"

namespace ph::settings {

struct FleetManager {
  Secret issuer_key;  // empty: the manager enrols no gateways
  Duration certificate_life = std::chrono::days(90);
  Duration absent_max = std::chrono::days(730);
  bool operator==(const FleetManager&) const = default;
};

struct Fleet {
  fleet::Options list;
  std::string upstream;  // empty: the node has no manager
  Secret token;
  std::vector<std::string> issuers;  // certificates: DER in base64
  std::vector<std::string> keys;     // public keys: DER in base64
  std::vector<std::string> allow;
  std::vector<std::string> keep = {"system"};
  std::string window;  // empty: any time
  Duration poll = 1min;
  Bytes updates_max{1ULL << 30};
  std::optional<FleetManager> manager;
  bool enrols = false;  // set by parse(): the files of [tls] are those that a manager provides

  bool allows(std::string_view right) const { return std::ranges::find(allow, right) != allow.end(); }
  bool operator==(const Fleet&) const = default;
};

/// Returns the directory with the key and certificate of an enrolled gateway, revocations and updates.
inline std::string fleet_directory(const std::string& data_dir) {
  return data_dir + "/fleet";
}

}  // namespace ph::settings

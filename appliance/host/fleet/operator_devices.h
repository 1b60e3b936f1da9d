// The devices in the operator's directory (operator_directory.h): `posthouse fleet devices add`, `import` and `sign`.
//
//   devices/GATEWAY/NAME.crt, NAME.key  for a device with a certificate
//   devices/GATEWAY/NAME.password       for a device with a generated password
//   devices/GATEWAY/list                a line NAME:SECONDS:SECRET for each device, as in fleet::DeviceEntry
//
// The list makes a repeated command sign the same credential again, which changes nothing at the manager.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/fleet/devices.h"

namespace ph::host {

struct WantedDevice {
  std::string gateway;
  std::string name;
  std::optional<bool> has_password{};  // nullopt: as before, or a certificate
  std::string password{};              // if both are empty, it is generated
  std::string hash{};
  std::optional<uint32_t> offline_seconds{};  // nullopt: as before, or an hour
};

struct DeviceOptions {
  std::string directory;
  std::string key;        // empty: plan.key in the directory
  std::string authority;  // empty: `authority` in the directory
  bool replace = false;   // makes new credentials
};

/// Reads a duration, or "never" as 0.
Result<uint32_t> read_offline_after(const std::string& text);
/// Reads a CSV file with the columns gateway and name, and optionally credential, password, password_hash and
/// offline_after. Its errors have the line.
Result<std::vector<WantedDevice>> read_wanted_devices(ByteView text);

/// Makes the credentials that the directory lacks, and signs these devices.
Result<fleet::DeviceBundle> add_devices(const DeviceOptions& options, const std::vector<WantedDevice>& devices,
                                        std::set<std::string>& warnings);
/// Signs all devices of the gateways that match again, for the present keys.
Result<fleet::DeviceBundle> sign_devices(const DeviceOptions& options, const std::string& mask,
                                         std::set<std::string>& warnings);

}  // namespace ph::host

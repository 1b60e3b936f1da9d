#include "host/system/system_files.h"

#include <algorithm>

#include "base/join.h"
#include "host/system/networkd_files.h"

namespace ph::host {
namespace {

using settings::System;

constexpr std::string_view kWritten =
    "# Written by posthouse from [system] in posthouse.toml; changes are overwritten.\n";

std::string network_path(std::string_view name) {
  return std::string(kNetworkDirectory) + "/" + std::string(name);
}

/// Interfaces by MAC address have colons in their name, which file names should not have.
std::string in_file_name(std::string id) {
  std::ranges::replace(id, ':', '-');
  return id;
}

}  // namespace

std::vector<SystemFile> network_files(const System& system) {
  // The image has a file of this name that enables DHCP everywhere. This one replaces it; without content, it disables
  // the other one, so that only the configured interfaces are used.
  const std::string fallback = network_path("80-posthouse-dhcp.network");
  const std::string head(kWritten);
  if (system.interfaces.empty())
    return {{fallback, head + network_text({.exact = true, .dhcp4 = true, .dhcp6 = true}, {}, system)}};
  std::vector<SystemFile> out = {{fallback, ""}};
  const std::vector<NetworkDevice> devices = configured_devices(system);
  for (const NetworkDevice& device : devices) {
    std::string path = network_path("10-posthouse-");
    // '+' is in no device name, so that no other interface has this file name.
    for (const NetworkDevice& bond : devices)
      if (std::ranges::count(bond.members, device.id) > 0) path += bond.id + "+";
    path += in_file_name(device.id);
    if (device.kind != NetworkDevice::Kind::card) out.push_back({path + ".netdev", head + netdev_text(device)});
    out.push_back({path + ".network", head + network_text(device, devices, system)});
  }
  return out;
}

std::vector<SystemFile> service_files(const System& system) {
  std::vector<SystemFile> out;
  if (!system.dns.empty()) {
    const bool named = std::ranges::all_of(system.dns, [](const auto& s) { return s.find('#') != s.npos; });
    out.push_back({std::string(kResolvedFile), std::string(kWritten) + "[Resolve]\nDNS=" + join_texts(system.dns, " ") +
                                                   "\nDomains=~.\nDNSOverTLS=" + (named ? "yes" : "no") + "\n"});
  }
  if (!system.ntp.empty())
    out.push_back(
        {std::string(kTimesyncdFile), std::string(kWritten) + "[Time]\nNTP=" + join_texts(system.ntp, " ") + "\n"});
  std::string environment;
  for (const char* name : {"http_proxy", "https_proxy"})
    if (!system.proxy.empty()) environment += std::string(name) + "=" + system.proxy + "\n";
  for (const char* name : {"SSL_CERT_FILE", "CURL_CA_BUNDLE"})
    if (!system.ca_certificates.empty()) environment += std::string(name) + "=" + std::string(kCaBundle) + "\n";
  if (!environment.empty()) out.push_back({std::string(kEnvironmentFile), std::string(kWritten) + environment});
  return out;
}

std::string hostname_of(const settings::Settings& settings) {
  if (settings.system && !settings.system->hostname.empty()) return settings.system->hostname;
  return settings::is_hostname(settings.node.name) ? settings.node.name : "posthouse";
}

}  // namespace ph::host

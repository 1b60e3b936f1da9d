#include "host/system/system_files.h"

#include <algorithm>

namespace ph::host {
namespace {

using settings::BondMode;
using settings::Interface;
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

/// VLANs and bonds copy the current address of their devices, but have no permanent one: this line matches only the
/// hardware.
std::string match(const std::string& id) {
  const bool mac = id.find(':') != id.npos;
  return "[Match]\n" + std::string(mac ? "PermanentMACAddress=" : "Name=") + id + "\n";
}

std::string joined(const std::vector<std::string>& list) {
  std::string out;
  for (const std::string& item : list) out += (out.empty() ? "" : " ") + item;
  return out;
}

/// Sources of addresses other than the configuration.
struct Dynamic {
  bool dhcp = true;
  bool advertisements = true;  // IPv6 routers
  bool gateway6 = false;       // the configuration has one
  bool mtu = false;            // the configuration has one
};

/// Returns the sections that limit the settings from the network. Servers of the configuration replace those of the
/// network; the host name is never taken from there.
std::string dynamic_sections(const System& system, const Dynamic& from) {
  const std::string dns = system.dns.empty() ? "" : "UseDNS=no\n";
  const std::string dhcp = dns + "UseHostname=no\n" + (system.ntp.empty() ? "" : "UseNTP=no\n");
  std::string out;
  if (from.dhcp) out += "\n[DHCPv4]\n" + dhcp + (from.mtu ? "" : "UseMTU=yes\n") + "\n[DHCPv6]\n" + dhcp;
  std::string advertisements = dns;
  if (from.gateway6) advertisements += "UseGateway=no\n";
  if (!from.dhcp) advertisements += "UseAutonomousPrefix=no\nDHCPv6Client=no\n";
  if (from.advertisements && !advertisements.empty()) out += "\n[IPv6AcceptRA]\n" + advertisements;
  return out;
}

std::string interface_network(const Interface& own, const System& system) {
  std::string out = std::string(kWritten) + match(own.id());
  if (own.mtu) out += "\n[Link]\nMTUBytes=" + std::to_string(*own.mtu) + "\n";
  const bool dhcp = own.dhcp.value_or(true);
  const bool has_v6 = std::ranges::any_of(own.addresses, [](const auto& a) { return a.find(':') != a.npos; });
  out += "\n[Network]\nLinkLocalAddressing=ipv6\nDHCP=" + std::string(dhcp ? "yes" : "no") +
         "\nIPv6AcceptRA=" + (dhcp || has_v6 ? "yes" : "no") + "\n";
  for (const std::string& address : own.addresses) out += "Address=" + address + "\n";
  for (const std::string& gateway : {own.gateway, own.gateway6})
    if (!gateway.empty()) out += "Gateway=" + gateway + "\n";
  for (const Interface& other : system.interfaces)
    if (other.vlan && other.parent == own.id()) out += "VLAN=" + other.name + "\n";
  return out + dynamic_sections(system, {dhcp, dhcp || has_v6, !own.gateway6.empty(), own.mtu.has_value()});
}

std::string vlan_device(const Interface& own) {
  return std::string(kWritten) + "[NetDev]\nName=" + own.name +
         "\nKind=vlan\n\n[VLAN]\nId=" + std::to_string(*own.vlan) + "\n";
}

std::string bond_device(const Interface& own) {
  std::string mode;
  switch (own.bond_mode) {
    case BondMode::active_backup:
      mode = "active-backup";
      break;
    case BondMode::lacp:
      mode = "802.3ad\nTransmitHashPolicy=layer3+4";
      break;
    case BondMode::balance_rr:
      mode = "balance-rr";
      break;
    case BondMode::balance_xor:
      mode = "balance-xor\nTransmitHashPolicy=layer3+4";
      break;
  }
  return std::string(kWritten) + "[NetDev]\nName=" + own.name +
         "\nKind=bond\n\n[Bond]\nMIIMonitorSec=100ms\nMode=" + mode + "\n";
}

std::string default_network(const System& system) {
  return std::string(kWritten) +
         "[Match]\nType=ether\n\n[Network]\nLinkLocalAddressing=ipv6\nDHCP=yes\nIPv6AcceptRA=yes\n" +
         dynamic_sections(system, {});
}

}  // namespace

std::vector<SystemFile> network_files(const System& system) {
  // The image has a file of this name that enables DHCP everywhere. This one replaces it; without content, it disables
  // the other one, so that only the configured interfaces are used.
  const std::string fallback = network_path("80-posthouse-dhcp.network");
  if (system.interfaces.empty()) return {{fallback, default_network(system)}};
  std::vector<SystemFile> out = {{fallback, ""}};
  for (const Interface& own : system.interfaces) {
    const std::string name = "10-posthouse-" + in_file_name(own.id());
    if (own.vlan) out.push_back({network_path(name + ".netdev"), vlan_device(own)});
    if (!own.bond.empty()) out.push_back({network_path(name + ".netdev"), bond_device(own)});
    // '+' is in no device name, so that no other interface has this file name.
    for (const std::string& member : own.bond)
      out.push_back({network_path(name + "+" + in_file_name(member) + ".network"),
                     std::string(kWritten) + match(member) + "\n[Network]\nBond=" + own.name + "\n"});
    out.push_back({network_path(name + ".network"), interface_network(own, system)});
  }
  return out;
}

std::vector<SystemFile> service_files(const System& system) {
  std::vector<SystemFile> out;
  if (!system.dns.empty()) {
    const bool named = std::ranges::all_of(system.dns, [](const auto& s) { return s.find('#') != s.npos; });
    out.push_back({std::string(kResolvedFile), std::string(kWritten) + "[Resolve]\nDNS=" + joined(system.dns) +
                                                   "\nDomains=~.\nDNSOverTLS=" + (named ? "yes" : "no") + "\n"});
  }
  if (!system.ntp.empty())
    out.push_back({std::string(kTimesyncdFile), std::string(kWritten) + "[Time]\nNTP=" + joined(system.ntp) + "\n"});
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

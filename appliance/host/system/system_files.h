// The files that make systemd's tools apply the table [system]: networkd, resolved, timesyncd, and the environment of
// downloads. Pure functions of the settings; apply.h writes the files. All of them lie below /run, so a boot begins
// without any, and a setting that was removed leaves nothing behind.
//
// Names in /run/systemd/network order the files, because networkd uses the first one that matches a device:
//   05-posthouse-*           of the image: virtual functions of Azure and Hyper-V get no address
//   10-posthouse-*           [[system.interface]]
//   20-posthouse-import-*    *.network files of the first boot
//   30-posthouse-hypervisor-*  guest_network_files.h
//   80-posthouse-dhcp        every Ethernet device by DHCP; empty if the configuration names interfaces
#pragma once

#include <string>
#include <vector>

#include "core/settings/settings.h"

namespace ph::host {

inline constexpr std::string_view kNetworkDirectory = "/run/systemd/network";
inline constexpr std::string_view kImportedNetworkPrefix = "20-posthouse-import-";
inline constexpr std::string_view kResolvedFile = "/run/systemd/resolved.conf.d/10-posthouse.conf";
inline constexpr std::string_view kTimesyncdFile = "/run/systemd/timesyncd.conf.d/10-posthouse.conf";
inline constexpr std::string_view kEnvironmentFile = "/run/posthouse-system/environment";
inline constexpr std::string_view kCaBundle = "/run/posthouse-system/ca-certificates.crt";

struct SystemFile {
  std::string path;  // absolute
  std::string text;
  bool operator==(const SystemFile&) const = default;
};

/// Returns the files of systemd-networkd. They are not empty: without any interface, DHCP is used everywhere.
std::vector<SystemFile> network_files(const settings::System& system);

/// Returns the drop-ins of systemd-resolved and systemd-timesyncd, and the environment of downloads; only those that
/// set something.
std::vector<SystemFile> service_files(const settings::System& system);

/// Returns the host name: that of [system], else the node's name if it is one, else "posthouse".
std::string hostname_of(const settings::Settings& settings);

}  // namespace ph::host

// Settings that a hypervisor writes for cloud-init (docs/hypervisors.md in this folder has the reasons):
//
//   volume cidata     volume config-2
//   user-data         openstack/latest/user_data           host name, SSH keys
//   meta-data         openstack/latest/meta_data.json      host name, SSH keys
//   network-config    openstack/latest/network_data.json   the network; Proxmox has openstack/content/0000 instead
//
// provision.h imports host name and keys with the other settings. The network follows the hypervisor at each start. The
// machine keeps copies in kHypervisorState, because virt-install attaches its volume only to the first start:
//
//   hostname    the name and a newline
//   network     the last valid file: a line with its name on the volume, which selects the format, then its text
//   examined    the same for the last file, valid or not; a start reports a file only if it differs
//   no-volume   exists if the last start had no volume of a hypervisor; it has the hardware_line() of instance.h
//   baseline    "pending" from an update of 0.1.0 until a volume has been read; otherwise "taken"
//
// An update never changes the address. Version 0.1.0 ignored the network of the volume, so the file that the update
// finds is only recorded as examined. It applies when it changes, or when an operator requests an import.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "host/system/guest_network.h"
#include "host/system/provision.h"

namespace ph::host {

inline constexpr std::string_view kHypervisorState = "/var/lib/posthouse-system/hypervisor";
inline constexpr std::string_view kOpenStackUserData = "openstack/latest/user_data";

/// The SSH keys of administrators in one file of cloud-init.
struct InstanceKeys {
  std::string file;
  std::vector<std::string> lines;
};
std::vector<InstanceKeys> instance_keys(const SettingsSource& source);

/// Stores the host name of the first source that has one, and reports the faults of the files.
void import_instance(const std::string& root, const std::vector<const SettingsSource*>& sources,
                     ProvisioningReport& report);

/// Returns the instance id in the meta data of a hypervisor; empty if the source has none.
std::string instance_id(const SettingsSource& source);

/// Stores the network of the first source that describes one. An invalid file or a missing volume leaves the stored
/// network; a volume with meta data but no network removes it. `again`: imports an unchanged file, too.
void import_guest_network(const std::string& root, const std::vector<SettingsSource>& sources, bool again,
                          ProvisioningReport& report);

/// Returns the imported host name, or "posthouse". It is the default of node.name.
std::string default_hostname(const std::string& root);

/// Returns the stored network; it has no devices if there is none.
GuestNetwork stored_guest_network(const std::string& root);

/// Returns the names of the Ethernet cards in the order of their bus addresses.
std::vector<std::string> ethernet_cards(const std::string& root);

/// Returns whether a start has to wait for a volume of the hypervisor: false if the previous start on this hardware had
/// none.
bool expects_hypervisor_volume(const std::string& root);
Result<> record_hypervisor_volume(const std::string& root, bool present);

}  // namespace ph::host

// The host name and the SSH keys in the files of a hypervisor that do not describe the network. Pure functions of texts
// in UTF-8.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace ph::host {

struct InstanceData {
  std::string id;                        // of the instance
  std::string hostname;                  // without its domain; empty if the file has no valid one
  bool preserve_hostname = false;        // the host name of other files must not be used
  std::vector<std::string> keys;         // valid lines of authorized_keys
  std::vector<std::string> user_keys;    // of users who may log in, but have no stated rights
  std::vector<std::string> user_faults;  // for the case that `user_keys` are not imported
  bool allows_meta_keys = true;          // false: the keys of the meta data must not be used
  std::string network_file;              // of a volume config-2, in the format NetworkFormat::interfaces
  std::vector<std::string> faults;       // each follows the name of the file: ":3:1: unsupported key `runcmd`"
  std::string damage;                    // a fault that leaves `network_file` unknown; it is also in `faults`
};

/// Reads `user-data` of cloud-init. `keys` are those of the default user and of users with the rights of root.
InstanceData read_user_data(std::string_view text);
/// Reports `vendor-data` that has any content. The operator has not written it, so it names no administrator.
InstanceData read_vendor_data(std::string_view text);
/// Reads `meta-data` of a volume cidata. Other keys describe the instance, and are no faults.
InstanceData read_meta_data(std::string_view text);
/// Reads `meta_data.json` of a volume config-2, likewise.
InstanceData read_openstack_meta_data(std::string_view text);

}  // namespace ph::host

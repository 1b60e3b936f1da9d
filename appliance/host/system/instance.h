// Recognizes the first start of a copy of a virtual machine (docs/hypervisors.md). The file `instance` in
// kHypervisorState has two lines: the SMBIOS UUID and the instance id of the last start with a volume. Each may be
// empty.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "host/system/provision.h"

namespace ph::host {

/// Returns the SMBIOS UUID and a newline; only the newline if the machine has none.
std::string hardware_line(const std::string& root);

/// Sets `instance` of the first source that has an instance id, and returns it. Without a record, as after an update,
/// nothing has changed.
InstanceChange compare_instance(const std::string& root, std::vector<SettingsSource>& sources);

/// Call it after the import, so that a power cut repeats that.
Result<> record_instance(const std::string& root, const std::vector<SettingsSource>& sources);

/// Deletes the SSH host keys and the journal of the template, and renews the machine id, from which networkd derives
/// its DHCP client id.
Result<> leave_template(const std::string& root);

}  // namespace ph::host

// `posthouse system watch-uplinks`: the process that performs the failover between uplinks (docs/uplinks.md). The
// daemon may not change routes; it only reads the faults, for its alarms.
#pragma once

#include <map>
#include <string>

#include "base/result.h"

namespace ph::host {

/// Runs until the process ends. If the network has no metrics, removes the rules of an earlier process and returns.
Result<> watch_uplinks(const std::string& configuration_file);

/// Returns the present faults, by interface.
std::map<std::string, std::string> uplink_faults();

}  // namespace ph::host

// Addresses at which a node should listen and cannot, for its alarms. listen_address.h has the rules.
#pragma once

#include <map>
#include <string>

namespace ph::io {

/// Returns the reason for each "host:port" at which a listener of this process waits. Any thread may call it.
std::map<std::string, std::string> listen_faults();

}  // namespace ph::io

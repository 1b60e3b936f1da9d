// The check of `posthouse pki install` on a datacenter of a fleet. A gateway that does not trust the authority of the
// new certificate could neither deliver events nor fetch the plan that has this authority, so the change waits for it.
#pragma once

#include <string>

#include "io/tls/pki_files.h"

namespace ph::host {

inline constexpr ErrorCode kGatewaysLeftBehind{"pki.gateways_left_behind"};

/// Asks the running node for the authorities of its gateways. Fails, and names the gateways, if some would refuse the
/// new certificate. A node that `manages` a fleet must answer.
Result<> check_gateways_trust(const std::string& socket, const io::PkiPlace& place, bool manages,
                              const io::PkiAccepts& accepts);

}  // namespace ph::host

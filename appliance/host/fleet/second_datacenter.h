// The invitation of a further datacenter: `posthouse fleet invite --datacenter`. It is made on the operator's machine,
// because gateways accept a receiver only with a certificate of the authority, whose key is on no node.
#pragma once

#include <string>
#include <vector>

#include "host/fleet/node_setup.h"

namespace ph::host {

struct DatacenterRequest {
  std::string directory;              // of the fleet (operator_directory.h)
  std::string name;                   // of the new node
  std::string address;                // HOST:PORT, as gateways reach it
  std::vector<std::string> managers;  // HOST:PORT, as it reaches them
};

/// Returns true if datacenters.txt in the directory has this request, and the name has a certificate that is not
/// revoked.
bool is_invited(const DatacenterRequest& request);
/// Makes this request the line of its name in that file. Call it when the invitation is handed out.
Result<> record_invitation(const DatacenterRequest& request);
/// Returns its configuration, key and certificates, for `config apply`. The authority records the certificate.
/// Errors: fleet.bad_setup, pki.*, file.*
Result<FleetFiles> invite_datacenter(const DatacenterRequest& request);
/// Makes the template gateway.toml send to the new node what it sends to the manager, and keeps its comments. If it has
/// that upstream, only the address of the earlier invitation is replaced. Changes nothing if gateways.csv has the
/// address, or on failure.
Result<> add_datacenter_to_template(const DatacenterRequest& request);

}  // namespace ph::host

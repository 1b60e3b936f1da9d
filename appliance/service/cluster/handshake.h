// Checks of the certificate and the HELLO of another node. Both nodes log the reason of a refusal, so each reason
// names the nodes.
#pragma once

#include <string>

#include "codec/peer/frames.h"
#include "service/cluster/options.h"

namespace ph::cluster {

/// Returns the node number of a peer; 0 if there is none with this name.
uint32_t peer_number(const Options& options, std::string_view name);

/// Returns the reason why the other end of a connection cannot be the node `name`; empty if it can.
std::string certificate_fault(const Options& options, const port::Peer& other, const std::string& name);

/// Returns the reason why a HELLO is refused; empty if it is valid.
std::string hello_fault(const Options& options, const port::Peer& other, const peer::Hello& hello);

}  // namespace ph::cluster

#include "service/cluster/handshake.h"

#include <algorithm>

#include "base/data_level.h"
#include "base/printable.h"

namespace ph::cluster {

uint32_t peer_number(const Options& options, std::string_view name) {
  const auto found = std::ranges::find(options.peers, name, &PeerOptions::name);
  return found == options.peers.end() || name.empty() ? 0 : static_cast<uint32_t>(found - options.peers.begin()) + 1;
}

std::string certificate_fault(const Options& options, const port::Peer& other, const std::string& name) {
  if (!options.tls && !other.encrypted) return {};
  const std::string certificate = "the certificate '" + printable(other.certificate_name) + "'";
  if (other.certificate_role != port::CertificateRole::node) return certificate + " does not have the role node";
  if (other.certificate_name != name) return "node " + printable(name) + " uses " + certificate;
  return {};
}

std::string hello_fault(const Options& options, const port::Peer& other, const peer::Hello& hello) {
  if (std::string fault = certificate_fault(options, other, hello.name); !fault.empty()) return fault;
  const std::string sender = "node " + printable(hello.name);
  const std::string self = "node " + options.node_name;
  if (peer_number(options, hello.name) == 0) return sender + " is not in cluster.peers of " + self;
  if (hello.to != options.node_name) return sender + " has the address of " + self + " for " + printable(hello.to);
  if (hello.cluster != options.cluster_name)
    return sender + " is in the cluster '" + printable(hello.cluster) + "', " + self + " in '" + options.cluster_name +
           "'";
  if (hello.protocol_min > peer::kProtocolVersion || hello.protocol_max < peer::kProtocolVersion)
    return sender + " supports the protocol versions " + std::to_string(hello.protocol_min) + " to " +
           std::to_string(hello.protocol_max) + ", " + self + " version " + std::to_string(peer::kProtocolVersion);
  if (const std::string previous(level_name(kPreviousLevel)); is_older(hello.version, previous))
    return sender + " runs release " + printable(hello.version) + ", and " + self + " needs " + previous +
           " or later; upgrade it to " + previous;
  if (hello.role != peer::kRoleCore) return sender + " has a role that " + self + " does not support";
  if (hello.node.is_zero()) return sender + " has no node id";
  if (hello.node == options.node_id) return sender + " has the node id of " + self + ": a data_dir was copied";
  return {};
}

}  // namespace ph::cluster

// Checks of a HELLO on both ends of a link, and sending of frames.
#pragma once

#include <string>

#include "base/printable.h"
#include "codec/link/frames.h"
#include "port/network.h"

namespace ph::relay {

inline constexpr uint16_t kProtocolVersion = 1;

/// Returns the reason why the HELLO of a peer is refused; empty if it is valid. Both nodes log the text.
inline std::string handshake_fault(const link::Hello& hello, const port::Peer& peer, const NodeId& self) {
  if (hello.protocol_min > kProtocolVersion || hello.protocol_max < kProtocolVersion)
    return "protocol version " + std::to_string(kProtocolVersion) + " is needed, the peer speaks " +
           std::to_string(hello.protocol_min) + " to " + std::to_string(hello.protocol_max);
  if (hello.node.is_zero()) return "HELLO without a node id";
  if (hello.node == self) return "the peer has this node's own id: a link to itself, or a copied data_dir";
  if (peer.certificate_role == port::CertificateRole::client)
    return "certificate '" + peer.certificate_name + "' has the role client, and only nodes open links";
  if (peer.encrypted && hello.name != peer.certificate_name)
    return "node name '" + hello.name + "' is not the certificate's '" + peer.certificate_name + "'";
  return {};
}

/// Returns the upgrade step if the HELLO is that of a receiver before release 0.5.0; otherwise an empty text. Receivers
/// have no such check, so that a gateway of any release can ask for its update.
inline std::string outdated_receiver(const link::Hello& hello) {
  if (hello.features & link::features::long_delta) return {};
  return "the receiver '" + printable(hello.name) + "' runs a release before 0.5.0; upgrade it to 0.5.0";
}

inline void send_frame(port::Connection& connection, link::Encoded&& frame) {
  connection.send_copy(frame.head);
  if (!frame.body.empty()) connection.send(std::move(frame.body));
}

}  // namespace ph::relay

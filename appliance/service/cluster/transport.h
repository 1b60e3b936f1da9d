// Transport: the connections of the hub to the other nodes, and the failure detector. Used on the hub's loop.
//
// A peer is connected while both of its channels are open and authenticated. Between on_connected() and
// on_disconnected(), each channel delivers packets completely and in order. Nodes have numbers that are valid in this
// process only: 0 is this node, and i + 1 is Options::peers[i].
#pragma once

#include <memory>
#include <string>

#include "core/cluster/detector.h"
#include "port/loop.h"
#include "service/cluster/options.h"

namespace ph::cluster {

struct PeerIdentity {
  NodeId id;
  uint64_t incarnation = 0;
};

/// The state of the connections to one peer, for operators.
struct LinkStatus {
  PeerState state = PeerState::unknown;
  Duration since{};     // time in this state
  std::string cause;    // why the peer is not up
  std::string version;  // of its program; empty: it was never connected
  Duration round_trip{};
  Duration clock_offset{};  // its wall clock minus that of this node
  bool exited = false;      // it was connected, and its host refuses connections now
  std::string host;         // IP address of the present connection; empty: none
};

class Transport {
 public:
  static constexpr size_t kPacketMax = size_t{1} << 30;

  /// The functions are never called from inside a function of the transport.
  class Handler {
   public:
    virtual ~Handler() = default;
    virtual void on_connected(uint32_t node, const PeerIdentity& identity) = 0;
    virtual void on_disconnected(uint32_t node) = 0;
    virtual void on_state(uint32_t node, PeerState state) = 0;
    virtual void on_packet(uint32_t node, Channel channel, ByteView packet) = 0;
  };

  /// `options` must outlive the transport.
  static std::unique_ptr<Transport> make(const Options& options, uint64_t incarnation, port::Loop& loop,
                                         port::Network& network, Handler& handler);
  virtual ~Transport() = default;

  /// Listens and begins to connect. Call before the loop runs. Errors: net.*
  virtual Result<> start() = 0;
  /// Closes all connections and listeners. The handler is not called any more.
  virtual void stop() = 0;
  /// Sends a packet; does nothing if the peer is not connected. The caller limits its unacknowledged bytes.
  virtual void send(uint32_t node, Channel channel, std::string packet) = 0;
  /// Closes the connections to a peer that has broken the protocol. No further packet of them is delivered.
  virtual void reset(uint32_t node, std::string reason) = 0;
  /// Call when Options::peers[node - 1] has changed or was appended. An empty name leaves the number unused. If the
  /// name has changed, the connections close without a call of the handler.
  virtual void update_peer(uint32_t node) = 0;
  virtual LinkStatus status(uint32_t node) const = 0;
  /// As in status(), but cheap. It is valid from the first packet of a connection on.
  virtual Duration clock_offset(uint32_t node) const = 0;
};

}  // namespace ph::cluster

// Preloads: the large payloads that this node has sent ahead to its peers, and those that it has received
// (docs/preload.md). Nodes have the numbers of the transport. Used on the hub's loop.
#pragma once

#include "port/loop.h"
#include "service/cluster/preload_sender.h"

namespace ph::cluster {

/// Masks of nodes.
struct PreloadTargets {
  uint64_t nodes = 0;
  uint64_t storing = 0;  // their replicas get the payload, too; may include this node
};

class Preloads {
 public:
  using Send = std::function<void(uint32_t node, Channel, const peer::NodePacket&)>;
  static constexpr size_t kReceivedBytesMax = size_t{128} << 20;  // of all peers; further payloads are refused
  static constexpr Duration kKeptFor = 2s;

  Preloads(port::Loop& loop, Send send) : loop_(loop), send_(std::move(send)) {}

  void on_connected(uint32_t node);
  void on_disconnected(uint32_t node);
  /// Sets the mask of the nodes that get this node's journal.
  void set_replicas(uint64_t nodes) { replicas_ = nodes; }
  /// Call regularly.
  void tick();

  /// Runs `done` when each connected target has the payload or has failed. `done` must not call this object.
  void add(Slice payload, PreloadTargets to, port::Task done);
  /// See PreloadSender::abridge().
  std::optional<peer::Abridged> abridge(uint32_t node, ByteView packet) const;

  // --- packets of a peer. false or nullopt: it has broken the protocol.
  bool on(uint32_t node, const peer::PayloadPiece& piece);
  bool on(uint32_t node, const peer::PayloadAck& ack);
  bool on(uint32_t node, const peer::PayloadEnd& end);
  std::optional<std::string> expand(uint32_t node, const peer::Abridged& packet) const;

  uint64_t completed() const { return completed_; }
  uint64_t failed() const { return failed_; }
  size_t received_bytes() const;

 private:
  struct Received {
    size_t size = 0;  // 0: refused, or not begun
    std::string pieces;
    PayloadPtr whole;
    bool ended_once = false;
  };
  struct Connection {
    explicit Connection(PreloadSender::Send send) : sender(std::move(send)) {}
    PreloadSender sender;
    std::map<uint64_t, Received> received;  // by id
  };

  void distribute(const PayloadPtr& payload, PreloadTargets to, port::Task done);
  void keep(PayloadPtr payload);
  Received* find_or_add(uint32_t node, uint64_t id);

  port::Loop& loop_;
  const Send send_;
  std::map<uint32_t, Connection> connections_;
  std::deque<std::pair<Instant, PayloadPtr>> kept_;  // until their packets have probably left
  uint64_t replicas_ = 0;
  uint64_t completed_ = 0;
  uint64_t failed_ = 0;
};

}  // namespace ph::cluster

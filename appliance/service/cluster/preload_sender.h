// PreloadSender: sends large payloads over one connection before the packets that contain them, and then replaces them
// by references in these packets (docs/preload.md). Used on the hub's loop.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>

#include "codec/peer/node_packets.h"
#include "core/cluster/detector.h"

namespace ph::cluster {

/// The peers keep a payload while an owner on this node exists.
using PayloadPtr = std::shared_ptr<const Slice>;

class PreloadSender {
 public:
  using Send = std::function<void(Channel, const peer::NodePacket&)>;
  /// Gets false if packets will carry the payload itself. Must not call the sender.
  using Done = std::function<void(bool)>;

  static constexpr size_t kPayloadsMax = 64;
  static constexpr Duration kStallTimeout = 1s;
  static constexpr Duration kTimeout = 10s;  // the publisher's PINGREQ waits, too

  explicit PreloadSender(Send send) : send_(std::move(send)) {}

  void add(const PayloadPtr& payload, bool stored, Instant now, Done done);
  /// Returns false if no piece waits for the answer.
  bool on(const peer::PayloadAck& ack, Instant now);
  /// Ends the payloads that are late or have no owner. Call regularly.
  void expire(Instant now);
  /// Ends all payloads.
  void clear();
  /// Returns nullopt if the packet contains no payload that the peer has.
  std::optional<peer::Abridged> abridge(ByteView packet) const;

 private:
  static constexpr size_t kPieceBytes = 32UL * 1024;

  struct Transfer {
    std::weak_ptr<const Slice> payload;
    size_t unsent = 0;
    bool stored = false;
    Instant deadline;
    Done done;  // null: the peer has the payload
  };
  using Transfers = std::map<uint64_t, Transfer>;

  bool stalled(Instant now) const;
  void pump(Instant now);
  Transfers::iterator end(Transfers::iterator it);

  const Send send_;
  Transfers transfers_;  // by id
  uint64_t last_id_ = 0;
  std::deque<Instant> pieces_;  // when those without an answer were sent
  size_t window_ = 2;           // pieces
  Duration round_trip_min_ = Duration::max();
};

}  // namespace ph::cluster

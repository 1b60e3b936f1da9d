// SenderFlow: the amounts. Bytes to pull and to have in flight, credit, length of a batch, rate limit, compression.
#pragma once

#include <cstdint>

#include "codec/link/compression.h"
#include "codec/link/delta.h"
#include "core/link/sender_parking.h"
#include "core/link/sender_schedule.h"
#include "core/link/sender_state.h"
#include "core/link/sender_window.h"

namespace ph::link {

class SenderFlow {
 public:
  SenderFlow(SenderState& state, SenderParking& parking, SenderSchedule& schedule, SenderWindow& window)
      : state_(state), parking_(parking), schedule_(schedule), window_(window) {}

  SendRate& limit() { return rate_; }
  void connected(ReceiverIndex r) { deltas_[r] = {}; }
  /// Call before a batch of the source is added to the window.
  void offered(SourceIndex source, size_t bytes);
  /// Encodes the frame of a batch that is in flight now, compressed if that pays, and counts it for credit and rate.
  Encoded frame_for(ReceiverIndex r, const OutboundBatch& b, Events events);
  bool has_credit(const SenderPeer& peer) const;
  /// Shortens a pending batch to the credit and the maximum batch length of its receiver; the rest stays pending behind
  /// it. A batch that cannot be cut there is sent whole, once over the credit.
  void cut_to_fit(OutboundBatch& b, ReceiverIndex r);
  void send_need(ReceiverIndex r);
  void on_credit(ReceiverIndex r, const Credit& credit);
  /// Returns the total weight of the active receivers; 0 unless they take turns, and so share the window.
  uint64_t working_weight() const;
  /// Returns true if the receiver can take a batch now.
  bool has_room(const SenderPeer& peer, uint64_t weights) const;
  size_t next_batch_bytes() const;
  size_t total_room() const;
  size_t room_of(SourceIndex source) const;

 private:
  bool is_trickle(size_t bytes);
  Slice compressed(const OutboundBatch& b, const Slice& packed, SenderPeer& peer, bool trickle);
  size_t flight_max(const SenderPeer& peer, uint64_t weights) const;

  SenderState& state_;
  SenderParking& parking_;
  SenderSchedule& schedule_;
  SenderWindow& window_;
  SendRate rate_;
  Compressor compressor_;
  RateBucket trickle_;
  std::vector<DeltaWriter> deltas_{state_.peers.size()};
};

}  // namespace ph::link

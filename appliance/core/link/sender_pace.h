// SenderFlow: the amounts. Bytes to pull and to have in flight, credit, length of a batch, rate limit, compression.
#pragma once

#include <cstdint>

#include "codec/link/compression.h"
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
  /// Returns the compressed bytes of the batch; empty: send it uncompressed.
  Slice compressed(const OutboundBatch& b, const Slice& packed, SenderPeer& peer);
  bool has_credit(const SenderPeer& peer) const;
  /// Shortens a pending batch to the credit and the maximum batch length of its receiver; the rest stays pending behind
  /// it. A batch that cannot be cut there is sent whole, once over the credit.
  void cut_to_fit(OutboundBatch& b, const SenderPeer& peer);
  void send_need(ReceiverIndex r);
  void on_credit(ReceiverIndex r, const Credit& credit);
  /// Returns the total weight of the active receivers.
  uint64_t working_weight() const;
  /// Returns true if the receiver can take a batch now.
  bool has_room(const SenderPeer& peer, uint64_t weights) const;
  size_t next_batch_bytes() const;
  size_t total_room() const;
  size_t room_of(SourceIndex source) const;

 private:
  size_t flight_max(const SenderPeer& peer, uint64_t weights) const;

  SenderState& state_;
  SenderParking& parking_;
  SenderSchedule& schedule_;
  SenderWindow& window_;
  SendRate rate_;
  Compressor compressor_;
};

}  // namespace ph::link

// SenderAffinity: keeps the events of one key (order_key.h) on one connection, unless a hash of their text chooses
// their receivers (docs/balance.md).
//
// Two receivers pass their events on independently. If "open" went to one and "closed" to the other, a reader could get
// them in either order. So a key stays where it is until that receiver has failed. It does not simply return when the
// receiver recovers, because the present one may be a relay that still has earlier events in its spool. Messages never
// return. Lines return when the earlier ones have arrived, or each failure would shift load for good.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <vector>

#include "core/link/order_key.h"
#include "core/link/sender_earlier.h"
#include "core/link/sender_pace.h"
#include "core/link/sender_state.h"

namespace ph::link {

class SenderAffinity {
 public:
  SenderAffinity(SenderState& state, const SenderFlow& flow);

  /// Returns the key that decides about the receiver of the batch; nullopt if any connection may take it.
  std::optional<OrderKey> key_of(const OutboundBatch& b) const;
  /// Returns the connection for a key in the first pending batch of a stream, which is ready and does not hold the
  /// stream. Returns kNoReceiver if the key must wait: until due(), or until an input activates the stream.
  ReceiverIndex receiver_for(const OutboundBatch& b, OrderKey key);
  /// Cuts a batch of a spool between blocks for different receivers, and between lines and messages. Returns no pieces
  /// if the batch can leave whole.
  std::vector<OutboundBatch> pieces_of(const OutboundBatch& b, OrderKey first_key);
  /// The batch has left.
  void sent(const OutboundBatch& b);
  /// The receiver is about to close its connection, as for a reload.
  void said_goodbye(ReceiverIndex r);
  /// See Sender::take_moved_keys().
  std::optional<MovedKeys> take_moved_keys();
  /// Returns true if the time has come, and otherwise notes it for due().
  bool has_come(Instant at);
  /// Returns the earliest time at which a waiting stream may get another receiver.
  Instant due() const { return due_; }
  /// Returns true once when due() has come. The caller then activates the streams.
  bool take_due();

 private:
  struct Choice {
    ReceiverIndex receiver = kNoReceiver;
    std::optional<Instant> waits_since;  // for the first connections
  };
  /// Lines that a failover has taken from their *home*, the connection that their key selects.
  struct Moved {
    ReceiverIndex receiver = kNoReceiver;
    Instant stays_until{};
    bool follows_earlier = false;  // it also waits for the lines of earlier runs
    StreamId stream{};             // of the latest batch that `receiver` has got,
    uint64_t end = 0;              // and its end
  };

  void load_moved_keys();
  ReceiverIndex for_messages(SenderQueue& s);
  ReceiverIndex for_lines(const OutboundBatch& b, OrderKey key);
  void follow_earlier_lines(const SenderQueue& s, OrderKey key, ReceiverIndex home);
  void choose_first(const SenderQueue& s, Choice& choice);
  ReceiverIndex choose(const SenderQueue& s, const std::vector<bool>& among);
  const Owners& owners_among(const std::vector<bool>& among);
  std::vector<bool> spares(const SenderQueue& s, ReceiverIndex failed) const;
  bool has_failed(SenderQueue& s, ReceiverIndex r, Duration away_max);
  bool has_arrived(const Moved& moved);
  bool pauses(SourceIndex source);

  SenderState& state_;
  const SenderFlow& flow_;
  std::optional<Owners> homes_;         // only with several connections
  std::optional<Owners> spare_owners_;  // among `spare_connections_`
  std::vector<bool> spare_connections_;
  std::map<StreamId, Choice> choices_;  // of the open streams that have had messages
  ReceiverIndex latest_ = kNoReceiver;  // chosen for the messages of any stream
  std::map<OrderKey, Moved> moved_;     // at most kPartitions
  bool moved_changed_ = false;          // since take_moved_keys()
  std::vector<Instant> keeps_lines_until_ = std::vector<Instant>(state_.peers.size());  // after a GOODBYE
  EarlierLines earlier_{state_};
  std::set<OrderKey> placed_;  // by follow_earlier_lines()
  std::map<SourceIndex, Instant> paused_at_;
  Instant due_ = Instant::max();
};

}  // namespace ph::link

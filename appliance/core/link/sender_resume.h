// SenderConnections: connects with back-off, sends RESUME before any events, ends connections without progress, and
// decides when the batches of a lost connection may go elsewhere.
#pragma once

#include <set>
#include <string>

#include "core/link/sender_hash.h"
#include "core/link/sender_parking.h"
#include "core/link/sender_schedule.h"
#include "core/link/sender_state.h"
#include "core/link/sender_strict.h"
#include "core/link/sender_window.h"

namespace ph::link {

class SenderConnections {
 public:
  SenderConnections(SenderState& state, SenderPartitions& partitions, SenderParking& parking,
                    SenderRangeOwners& range_owners, SenderSchedule& schedule, SenderWindow& window)
      : state_(state),
        partitions_(partitions),
        parking_(parking),
        range_owners_(range_owners),
        schedule_(schedule),
        window_(window) {}

  void connect(ReceiverIndex r);
  /// Begins a connection whose HELLOs have been exchanged.
  void greet(ReceiverIndex receiver, const Hello& hello);
  void on_resumed(ReceiverIndex r, const Resumed& resumed);
  /// Returns true if the stream has got a new id in this run.
  bool is_renewed(StreamId stream) const;
  /// Connects again, sends PING, or ends a connection without progress. `may_connect`: the sender has started.
  void check_connection(ReceiverIndex r, bool may_connect);
  /// Returns the next time at which a connection needs check_connection().
  Instant connections_due() const;
  /// Records when later batches overtook the oldest one in flight. Otherwise a receiver that lost a batch would keep it
  /// forever, because its other responses count as progress.
  void check_answers(ReceiverIndex r);
  /// Returns true if the receiver must respond within the request timeout. If the receiver has batches to publish but
  /// holds a stream of this sender, it has no space to publish them. That can last, so PING checks whether the receiver
  /// still runs.
  bool awaits_answer(ReceiverIndex r) const;
  /// Lets a stream go on whose unanswered lines keep it from settling. Call it when it has got or acknowledged batches.
  void limit_span(SenderQueue& s);
  void on_ack(ReceiverIndex r, const Ack& ack);
  void on_hold(ReceiverIndex r, const Hold& hold);
  void on_release(ReceiverIndex r, const Release& release);
  void set_heartbeat(ReceiverIndex r, Duration interval) { timing_[r].heartbeat = interval; }
  void ping_early(ReceiverIndex r);
  void drop(ReceiverIndex r, std::string reason);
  void lost(ReceiverIndex r, std::string reason);

 private:
  struct Timing {
    Duration heartbeat{};
    int connect_timeouts = 1;  // request timeouts for the next attempt to reach HELLO
  };

  void ping(ReceiverIndex r);
  void ask(ReceiverIndex r);
  bool resume_stream(ReceiverIndex r, SenderQueue& s, const Resumed::Stream& reported);
  void resolve(ReceiverIndex r, SenderQueue& s);
  bool may_go_elsewhere(const OutboundBatch& b) const;
  Instant answer_due(ReceiverIndex r) const;
  void lose_staged(ReceiverIndex r);
  void forget_connection(ReceiverIndex r);
  Duration longest_delay(const SenderPeer& peer) const;
  Instant expiry_due(const SenderPeer& peer) const;
  void expire(ReceiverIndex r);

  SenderState& state_;
  SenderPartitions& partitions_;
  SenderParking& parking_;
  SenderRangeOwners& range_owners_;
  SenderSchedule& schedule_;
  SenderWindow& window_;
  std::set<StreamId> renewed_;
  std::set<SourceIndex> to_recall_;  // when a receiver is ready
  std::vector<Timing> timing_ = std::vector<Timing>(state_.peers.size());
};

}  // namespace ph::link

// EventDelivery: delivers messages of the event plane to the sessions of this worker, at the speed of clients that
// read.
//
// If the queue of a connected client is over half full, the message is parked with the client and holds its
// PublishCompletion. The event plane has few messages without completion, so few are parked. Parked messages enter the
// queue when there is room. If the connection ends, or the client makes no progress for the stall timeout, they enter
// it in any case; then the queue's own bounds apply, and drops are counted. For a durable session the completion is
// released when the entry is on disk.
//
// Messages of other nodes are parked in the same way, so that a spool does not drain into the drop policy of a queue.
// If too many are parked, the hub accepts no more; slow clients, and those that are 10 s behind, then count as stalled.
#pragma once

#include <set>

#include "service/broker/worker_context.h"

namespace ph::broker {

class EventDelivery {
 public:
  explicit EventDelivery(WorkerContext& context) : context_(context) {}

  /// `record`: Delivery::record, which ends when the message enters the queue.
  void deliver(Client& client, session::Outgoing& message, const session::Copy& copy,
               const PublishCompletionPtr& completion, uint64_t record = 0);
  /// Returns whether the session, or with uid 0 any member of the group, got this event before a restart.
  bool delivered_before(const session::Message& message, uint64_t uid, const session::SharedKey& group) const;
  /// Call after anything that may have made room in the client's queue. With `all`, room does not matter.
  void unpark(Client& client, bool all = false);
  /// Call regularly: unparks the messages of clients that make no progress.
  void check(Instant now);

 private:
  bool must_wait(const Client& client, const PublishCompletionPtr& completion) const;
  void enqueue(Client& client, session::Outgoing& message, const session::Copy& copy, uint64_t record);

  WorkerContext& context_;
  std::set<Client*> clients_;  // with parked messages
  uint64_t last_parked_ = 0;   // number of the message
  session::Outgoing outgoing_;
};

}  // namespace ph::broker

// EventDelivery: delivers messages of the event plane to the sessions of this worker, at the speed of clients that
// read.
//
// If the queue of a connected client is over half full, the message is parked with the client and holds its
// PublishCompletion. The event plane has few messages without completion, so few are parked. Parked messages enter the
// queue when there is room. If the connection ends, or the client makes no progress for the stall timeout, they enter
// it in any case; then the queue's own bounds apply, and drops are counted. For a durable session the completion is
// released when the entry is on disk.
//
// All sites share the spool of a route, so each parked event delays the events for all other subscribers. A client
// whose queue has been over half full for kCrowdedMax is therefore treated as if its publishers were local: its queue
// continues on disk, and loses messages with QoS 0 if it reads slowly. Events still wait where a configured limit or a
// short disk would drop acknowledged messages.
//
// Messages of other nodes are parked in the same way, so that a spool does not drain into the drop policy of a queue.
// If too many are parked, the hub accepts no more; slow clients, and those that are 10 s behind, then count as stalled.
//
// A command never holds its completion for a slow device, because the commands of all other devices would wait. A
// durable session queues it at once. For other sessions it is parked, up to kCommandBytesMax on each worker; a client
// that exceeds this counts as stalled. The messages that were kept for a subscriber after a start are parked likewise.
#pragma once

#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "service/broker/node_indexes.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

class EventDelivery {
 public:
  static constexpr size_t kCommandBytesMax = size_t{16} << 20;
  static constexpr Duration kCrowdedMax = 2s;

  EventDelivery(WorkerContext& context, NodeIndexes& indexes) : context_(context), indexes_(indexes) {}

  /// `record`: Delivery::record, which ends when the message enters the queue.
  void deliver(Client& client, session::Outgoing& message, const session::Copy& copy,
               const PublishCompletionPtr& completion, uint64_t record = 0);
  /// Returns whether the session, or with uid 0 any member of the group, got this event before a restart.
  bool delivered_before(const session::Message& message, uint64_t uid, const session::SharedKey& group) const;
  /// Call after anything that may have made room in the client's queue. With `all`, room does not matter.
  void unpark(Client& client, bool all = false);
  /// Call when a connected client has new subscriptions in the routes. Returns true if messages may have been kept for
  /// them (docs/after_a_start.md). Later messages are then parked until send_kept(), which follows SUBACK.
  bool expect_kept(Client& client);
  void send_kept(Client& client, const std::vector<std::string>& filters);
  /// Call regularly: unparks the messages of clients that make no progress.
  void check(Instant now);

 private:
  /// A client whose queue is over half full, or was so at the last check.
  struct Crowded {
    Instant since{};       // of the present period of kCrowdedMax,
    uint64_t acked = 0;    // and the bytes that its socket had acknowledged then
    bool lasting = false;  // such a period has ended
    bool slow = false;     // in the last one
    bool calm = false;     // at the last check
  };

  bool must_wait(const Client& client, const PublishCompletionPtr& completion, uint8_t qos);
  bool is_left_behind(const Client& client, uint8_t qos);
  void check_crowded(Instant now);
  ParkedMessages& parked_of(Client& client);
  bool was_sent_kept(const Client& client, const session::Message& message) const;
  std::deque<ParkedMessage> claim_kept(Client& client, const std::vector<std::string>& filters);
  void append_deletions(std::deque<ParkedMessage>& kept);
  void repeat_local_value(Client& client, const session::Copy& copy);
  void stall(Client& client);
  void enqueue(Client& client, session::Outgoing& message, const session::Copy& copy, uint64_t record);

  WorkerContext& context_;
  NodeIndexes& indexes_;
  std::set<Client*> clients_;                         // with parked messages
  std::unordered_map<std::string, Crowded> crowded_;  // by the key of the session
  uint64_t last_parked_ = 0;                          // number of the message
  session::Outgoing outgoing_;
  // Never completes. It stands in for the completion of a parked message that nothing waits for.
  const PublishCompletionPtr unawaited_ = std::make_shared<PublishCompletion>([] {}, /*paced=*/false);
  size_t command_bytes_ = 0;
  // By uid: the sorted numbers of the kept messages that a session has got. They may still be on their way here, too.
  std::unordered_map<uint64_t, std::vector<uint64_t>> sent_kept_;
  Instant sent_kept_until_{};
};

}  // namespace ph::broker

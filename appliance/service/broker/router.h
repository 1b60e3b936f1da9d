// Router: takes a message to all sessions that subscribe to its topic.
//
//   route()            the message of a publisher on this worker: searches the RouteReplica once, delivers to the
//                      sessions here, selects a member of each shared group, and sends the message to each worker with
//                      matching subscriptions
//   on(RoutedMessage)  such a message from another worker: delivers to the sessions here only
//
// In a cluster, both deliver to memory sessions only. route() also passes the message to the hub, which routes it to
// durable sessions, shared groups and other nodes (service/cluster/docs/routing.md).
//
// Messages of one worker are numbered. Each other worker receives them in this order, and remembers the last number
// that it has handled; moves of sessions and acknowledgements rely on both.
//
// A QoS 0 message to connected clients allocates no memory: the message is borrowed from the read buffer, and the
// buffers of the Router and of session::Outgoing keep their capacity.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "service/broker/backpressure.h"
#include "service/broker/durable_acks.h"
#include "service/broker/event_delivery.h"
#include "service/broker/member_loads.h"
#include "service/broker/retained_messages.h"
#include "service/broker/route_replica.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

struct Receivers;

/// The result of routing one message.
struct Fanout {
  DurabilityQuorum quorum;
  bool any_receiver = false;  // some session may get it
  bool slow_worker = false;   // a worker that gets it has a full mailbox: pause the publisher
  bool hub_stores = false;    // the hub may write it to disk
};

class Router {
 public:
  Router(WorkerContext& context, RouteReplica& routes, RetainedMessages& retained, DurableAcks& acks,
         EventDelivery& events, Backpressure& backpressure);
  void set_workers(size_t workers) { handled_.resize(workers); }
  MemberLoads& loads() { return loads_; }

  /// `publisher` may be null. `completion`: of a message from the event plane.
  Fanout route(session::Outgoing& message, const Client* publisher, const PublishCompletionPtr& completion = nullptr);
  Fanout route(const session::MessagePtr& message, const Client* publisher,
               const PublishCompletionPtr& completion = nullptr);
  void on(uint32_t from, RoutedMessage& m);
  void on(const HubMessage& m);
  void on(DeliveryPtr delivery);

  /// Call after route() for a retained message of another site.
  void repeat_if_overtaken(const session::MessagePtr& message);

  bool has_subscriber(ByteView topic);
  /// Returns whether a durable session would store a message of this topic with QoS 1 or 2.
  bool reaches_durable(ByteView topic, const Client* publisher);
  /// Returns whether a durable session that is not on this worker, or may not be, would store it.
  bool reaches_remote_durable(ByteView topic, const Client* publisher);
  /// Returns the sequence of the last message of each worker that was delivered here.
  std::vector<uint64_t> handled() const;
  /// Delivers the messages that came while the session moved to this worker, except for those that its old worker has
  /// delivered: `seen` is handled() there.
  void deliver_handover(Client& client, const std::vector<uint64_t>& seen);

  /// Routes a message whose routing was interrupted by a crash, to the sessions of this worker that do not have it.
  void redo(const session::MessagePtr& message, const Client* publisher, const Receivers& has);
  /// Gives a message that a session has returned to a member of its group. The new queue entry and the end of the old
  /// one are one batch of the journal.
  void redistribute(const session::SharedMessage& m, ReturnedEntry entry);

 private:
  /// The matching subscriptions of one session, combined.
  struct Receiver {
    Client* client = nullptr;
    uint8_t qos = 0;
    bool retain_as_published = false;
    std::vector<uint32_t> ids;
  };
  /// The sessions and groups that a topic matches. The receivers are receivers_[0, receivers), the groups are groups_.
  struct Matches {
    size_t receivers = 0;
    uint64_t remote = 0;  // masks of workers
    uint64_t remote_durable = 0;
  };
  /// A message on its way to one member of a shared group.
  struct GroupDelivery {
    ByteView publisher;  // client id; empty: none
    PublishCompletionPtr completion;
    ReturnedEntry returned;  // is removed together with the new entry
    uint64_t forward = 0;    // DurableAcks::next_forward(), if the message was sent to this worker; or 0
  };

  Matches match(ByteView topic, const Client* publisher, bool groups);
  void deliver(session::Outgoing& message, size_t receivers, uint32_t source, uint64_t sequence,
               const PublishCompletionPtr& completion);
  bool had_before_move(const Client& client, uint32_t source, uint64_t sequence) const;
  RoutedMessage* send(uint32_t worker, session::Outgoing& message, uint64_t retained_version, Fanout& fanout,
                      bool has_subscribers = true);

  void send_to_hub(session::Outgoing& message, ClusterPublish publish, Fanout& fanout);
  bool deliver_to_group(session::Outgoing& message, topics::SharedGroup& group, GroupDelivery& delivery,
                        Fanout& fanout);
  bool deliver_to_member(session::Outgoing& message, const session::SharedKey& group, uint64_t uid,
                         const GroupDelivery& delivery);
  void send_to_member(session::Outgoing& message, const session::SharedKey& group, topics::SharedMember member,
                      GroupDelivery& delivery, Fanout& fanout);
  void receive_for_member(uint32_t from, const RoutedMessage& m);
  void remove_returned(session::Outgoing& message, GroupDelivery& delivery);

  WorkerContext& context_;
  RouteReplica& routes_;
  RetainedMessages& retained_;
  DurableAcks& acks_;
  EventDelivery& events_;
  Backpressure& backpressure_;
  MemberLoads loads_;

  session::Outgoing outgoing_;
  std::vector<Receiver> receivers_;
  std::vector<topics::SharedGroup*> groups_;
  uint64_t last_fanout_ = 0;  // Client::fanout
  uint64_t sequence_ = 0;     // of messages that this worker has routed
  // By uid, for a moment after a session has moved here: `seen` of deliver_handover().
  std::multimap<uint64_t, std::vector<uint64_t>> moved_in_;
  std::vector<uint64_t> handled_;  // by worker: its last message that was delivered here
};

}  // namespace ph::broker

// Client: one session on this worker, with the state that the worker's objects keep for it. Owned by the WorkerContext.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "core/mqtt_topics/shared_group.h"
#include "core/security/policy.h"
#include "core/session/session.h"
#include "service/broker/backpressure.h"
#include "service/broker/publish_completion.h"
#include "service/broker/retained_offer.h"
#include "service/broker/session_quota.h"
#include "service/broker/worker_messages.h"

namespace ph::broker {

class ClientConnection;

/// A message for a session that is moving to this worker. The old worker may have delivered it already; the sequence
/// shows that (docs/sessions_move.md).
struct HandoverMessage {
  uint32_t source = 0;  // worker that routed the message, and its number of it
  uint64_t sequence = 0;
  session::MessagePtr message;
  session::Copy copy;
  std::vector<uint32_t> subscription_ids;
};

/// A message of the event plane that waits for room in the queue of a client (event_delivery.h).
struct ParkedMessage {
  session::MessagePtr message;
  uint8_t qos = 0;
  bool retain = false;
  std::vector<uint32_t> subscription_ids;
  session::SharedKey shared;
  PublishCompletionPtr completion;
  uint64_t record = 0;  // Delivery::record
  Instant since{};
  size_t weight = 0;     // as counted in ClusterState::parked_bytes
  bool command = false;  // its weight also counts for the bound of parked commands
};
struct ParkedMessages {
  std::deque<ParkedMessage> messages;
  Instant moved{};           // time of the client's last progress,
  uint64_t acked = 0;        // and the bytes that its socket had acknowledged then
  size_t taken = 0;          // bytes that have entered the queue since the last check
  uint32_t subscribing = 0;  // SUBSCRIBE packets whose kept messages must come first
};

/// The will of a session, beside the message itself.
struct ClientWill {
  std::optional<Instant> due;                // when it is published, if the client stays away
  std::shared_ptr<security::Access> access;  // rights of the client that left it, after its connection ended; or null
  bool local_user = false;                   // ClientConnection::local_user of that client
  std::string realm;                         // of its listener
  bool stored = false;                       // the journal has a record of it
  size_t bytes = 0;                          // as counted in Counters::will_bytes
  session::Charge charge;
  std::shared_ptr<void> routed;  // its entry in RoutedWills; null: no route takes it
};

/// The first and the last SUBACK for a subscription with QoS 1 or 2; only in a cluster (subscription_gaps.h).
struct SubscribedAt {
  Instant first = Instant::max();  // of a resumed session: its CONNECT
  Instant last = Instant::min();
};

struct Client {
  std::unique_ptr<session::Session> session;
  SessionQuota::Slot quota;                // moves with the session
  uint64_t uid = 0;                        // of the session, on whichever worker it is
  ClientConnection* connection = nullptr;  // null: offline
  std::optional<Instant> due;              // next deadline of an offline session: will or expiry
  ClientWill will;
  session::UserBudgetPtr budget;  // of the session's owner
  session::Charge filters;        // memory of its subscriptions
  SubscribedAt subscribed;
  uint32_t recording = 0;  // QoS 2 messages of this client that are stored before they are routed
  bool durable = false;    // also set while a durable session is still moving to this worker
  uint32_t groups = 0;     // shared groups that the session is a member of
  topics::MemberState load = topics::MemberState::ready;  // while it is connected; MemberLoads sets both
  bool watched = false;
  bool checks_queue = false;  // messages were waiting when the rules were last applied to it (ClientAccess)
  bool narrowed = false;      // the rules deny a part of one of its subscriptions, so each message is checked

  // While the session is moving to this worker.
  bool arriving = false;
  std::vector<HandoverMessage> handover;
  std::vector<PublishResult> publish_results;

  std::unique_ptr<RetainedOffer> offer;    // retained messages for new subscriptions
  std::unique_ptr<ParkedMessages> parked;  // null: none
  bool stalled = false;                    // no message is parked until the queue is below half again
  std::unique_ptr<Pressure> pressure;      // while the client reads more slowly than its queue fills

  // The Router's: the last fan-out that reached this session, and the session's place in it.
  uint64_t fanout = 0;
  uint32_t fanout_slot = 0;

  /// Returns whether the session has ended with its connection, and only waits for the publication of its will.
  bool only_will() const { return !connection && !arriving && session->expiry() == 0 && session->will(); }
  topics::MemberState member_state() const { return connection ? load : topics::MemberState::offline; }
  session::SharedBacklog backlog() const { return session::SharedBacklog(*session); }
  session::SessionName name() const { return {session->client_id(), session->owner().mountpoint}; }
};

struct ClientOrder {
  using is_transparent = void;
  bool operator()(const Client* a, const Client* b) const { return a->name() < b->name(); }
  bool operator()(const Client* a, const session::SessionName& b) const { return a->name() < b; }
  bool operator()(const session::SessionName& a, const Client* b) const { return a < b->name(); }
};

}  // namespace ph::broker

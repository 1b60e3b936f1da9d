// Messages between the workers of a node and its hub (service/cluster), which has the mailbox after theirs. They are
// alternatives of WorkerMessage. A node without a cluster sends none of them.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/peer/node_packets.h"
#include "codec/peer/packets.h"
#include "core/mqtt_topics/shared_group.h"
#include "core/session/session.h"
#include "service/broker/publish_completion.h"

namespace ph::broker {

/// The connection that takes a session over, for the log line and the event of the old one.
struct Successor {
  std::string address;  // empty: unknown
  bool clean_start = false;
};

// --- messages

/// To the hub: sends the payload to the nodes that will need it, before the message is routed. Is answered with
/// HubReply.
struct Preload {
  static constexpr size_t kBytesMin = 256UL * 1024;  // 21 ms at 100 Mbit/s
  session::MessagePtr message;
  uint64_t request = 0;
};

/// To the hub: routes a message to durable sessions, shared groups and other nodes.
struct ClusterPublish {
  session::MessagePtr message;
  uint64_t request = 0;  // is answered with HubReply when the message may be acknowledged; 0: no answer
  uint64_t retained_version = 0;
  uint64_t publisher = 0;           // uid of its session; 0: none
  uint64_t connection = 0;          // that Backpressure may pause; 0: none
  PublishCompletionPtr completion;  // of a message from the event plane; the hub releases it once
};

/// A queue entry whose message another member of the shared group receives.
struct ReturnedEntry {
  uint64_t uid = 0;           // of the session that had it
  uint64_t sequence = 0;      // 0: it is not stored
  PublishCompletionPtr page;  // is released once, when the entry has ended; null: no further page waits for that
  /// That session was evicted. If the group has no other member, no one has chosen the drop.
  bool evicted = false;
};

/// To the hub: gives a message to another member of the shared group.
struct Redistribute {
  session::MessagePtr message;
  session::SharedKey group;
  ReturnedEntry entry;
};

/// To the hub: the state of a connected member has changed. It is `ready` again before the connection ends.
struct LoadReported {
  uint64_t uid = 0;
  topics::MemberState state{};
};

/// To the hub: sets `answer` for the group's members on all nodes, and is answered with HubReply.
struct DemandQuery {
  std::string group;
  uint64_t request = 0;
  std::shared_ptr<topics::Demand> answer;
};

/// To the hub: is answered with HubReply when the reachable nodes have all earlier reports of the sender.
struct ClusterSync {
  uint64_t request = 0;
  bool subscription = false;  // see TableSync::when_routed()
};

struct HubReply {
  uint64_t request = 0;
};

/// To a worker: a message for its memory sessions, for its retained messages, or for both.
struct HubMessage {
  session::MessagePtr message;
  uint64_t retained_version = 0;  // 0: not retained
  bool live = false;
  PublishCompletionPtr completion;  // the worker releases it once; may be null
};

/// To all workers: messages of another node with QoS 1 or 2 may not have arrived (subscription_gaps.h).
struct SubscriptionGap {
  std::string node;
  std::shared_ptr<const peer::Missed> missed;
  Instant from;   // subscriptions from before this time have missed nothing,
  Instant until;  // nor have those from after this one
};

/// One copy of a message for one session.
struct Delivery {
  session::MessagePtr message;
  peer::Recipient to;
  peer::EventName event;
  uint64_t record = 0;  // number of its record (m/p/), which ends in the batch that has its next place; 0: none
  // If the message was published on this node a moment ago: as in ClusterPublish.
  uint32_t worker = 0;
  uint64_t connection = 0;
  PublishCompletionPtr completion;
};
/// To the worker of the session, and back to the hub if the session has ended.
using DeliveryPtr = std::unique_ptr<Delivery>;

// --- reports to the hub. FilterAnnounced reports the filters of memory sessions.

struct SessionReported {
  uint64_t uid = 0;
  std::string key;
  std::string owner;
  uint32_t expiry = 0;
  bool durable = false;
  bool online = false;
};

struct SessionGone {
  uint64_t uid = 0;
};

struct SubscriptionReported {
  uint64_t uid = 0;
  std::string filter;
  std::optional<peer::SubscriptionValue> options;  // nullopt: it has ended
};

// --- sessions. The hub permits one operation on a session key at a time, and holds back its deliveries meanwhile.

/// To the hub: brings the session of a CONNECT to this node. Is answered with SessionLocked.
struct LockSession {
  std::string key;
  std::string owner;
  uint64_t ticket = 0;
  bool has_room = false;  // the quota permits a session from another node
  bool clean_start = false;
  bool local_only = false;  // sessions of other nodes are ignored
  bool durable = false;     // the client requests a durable session
  std::string address{};    // of the client
};

/// To the hub: the connection of a LockSession has ended. If the request still waits, it is answered with an error.
struct CancelLock {
  std::string key;
  uint64_t ticket = 0;
};

struct SessionLocked {
  uint64_t ticket = 0;
  mqtt::ReasonCode reason{};  // an error: the client is refused, and there is no lock
};

/// To the hub: ends the operation that SessionLocked, ExportSession or ImportSession has begun.
struct UnlockSession {
  std::string key;
};

/// To the worker of the session: disconnects its client. Is answered with SessionExported, or with UnlockSession if the
/// session has ended or cannot move now.
struct ExportSession {
  std::string key;
  bool ends = false;        // the session ends instead of moving
  bool superseded = false;  // the client has had a later CONNACK, so its will is discarded
  bool knows_sent = false;  // no crash can have hidden from the session which messages its client has got
  Successor successor{};
};

/// The worker has forgotten the session. The hub ends its records in the batch that queues it for its next node.
struct SessionExported {
  uint64_t uid = 0;
  std::unique_ptr<peer::MovedSession> session;
  std::vector<session::KeptEntry> mqueue;
  uint64_t rest_begin = 0;  // sequences of further entries, which are only in the store
  uint64_t rest_end = 0;
};

/// To a worker: adds a session of another node, or merges it into the present one of its key.
struct ImportSession {
  std::shared_ptr<const peer::MovedSession> session;
  std::string record_key;  // is erased in the batch that stores the session
};

// --- after a failover of this node

/// To a worker: drops its delayed messages, and closes the connections that depend on the journal. With `flush` it
/// only writes its changes. Is answered with DiscardDone.
struct DiscardJournal {
  bool flush = false;
};

struct DiscardDone {};

}  // namespace ph::broker

// Messages between the workers of a broker. WorkerMessage is one of the structs below; WorkerMail::send() puts it
// into the mailbox of another worker, which passes it to the overload of on() for its type.
//
// A message owns its strings and numbers, and never refers to memory of the sending worker. hub_messages.h has the
// messages that lead to other nodes.
//
// The sender's index comes with the batch (mailbox.h). Messages of one sender arrive in the order in which they were
// sent; several steps of docs/sessions_move.md and docs/routes.md rely on that.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <variant>
#include <vector>

#include "core/session/message.h"
#include "core/session/owner.h"
#include "core/session/session.h"
#include "service/broker/hub_messages.h"
#include "service/broker/publish_completion.h"
#include "service/broker/session_quota.h"

namespace ph::broker {

using SubscriptionMap = std::map<std::string, session::Subscription, std::less<>>;

// --- PUBLISH

/// A message for the sessions of the receiving worker. A small message that no session stores is part of the batch's
/// bytes, so that a QoS 0 message costs the receiving worker no allocation. Other messages are shared.
struct RoutedMessage {
  session::MessagePtr message;    // null: the bytes are in the batch, from `offset` on
  size_t offset = 0;              // of topic, properties and payload, in this order
  session::MessageView view;      // sizes are valid; addresses after Batch::bind()
  uint64_t sequence = 0;          // the sender's number of the message
  uint64_t retained_version = 0;  // 0: not retained
  uint64_t publisher = 0;         // connection of the sending worker that Backpressure may pause; 0: none
  std::shared_ptr<PublishCompletion> completion;  // of a message from the event plane; else null
  bool durable_ack = false;                       // the sender waits until the message is on disk here

  // For one member of a shared group only:
  session::SharedKey group;
  uint64_t member = 0;     // uid of its session
  uint64_t forward = 0;    // answer with ForwardDurable{forward} when the message is on disk; 0: no answer
  ReturnedEntry returned;  // replaced by the member's new entry
};

/// A forwarded message of a shared group is on disk.
struct ForwardDurable {
  uint64_t number = 0;  // RoutedMessage::forward
};

/// The result of a tap, for the worker that has the publisher's session now.
struct PublishResult {
  uint64_t uid = 0;  // of the publisher's session
  uint16_t packet_id = 0;
  uint8_t qos = 0;
  bool accepted = false;
  uint64_t number = 0;  // of the message that the record of the packet id still names; 0: none
  bool tapped = false;  // there may be a record of remote nodes that the message waits for
};
struct PublishResultMoved {
  std::string key;  // of the publisher's session
  PublishResult result;
};

/// Pauses a publisher, or resumes it, for a subscriber that cannot keep up (backpressure.h).
struct PausePublisher {
  uint64_t connection = 0;
  uint64_t subscriber = 0;  // uid of its session
  bool pause = false;
};
/// The connection of such a subscriber has ended.
struct SubscriberLeftBehind {
  std::string origin;  // user and address
};

// --- order between workers (WorkerMail::when_handled())

/// Is answered with SyncReply after all earlier messages of the sender were handled.
struct SyncRequest {
  uint64_t round = 0;
};
struct SyncReply {
  uint64_t round = 0;
};

// --- sessions. `key` is session::session_key(); `ticket` is the claiming worker's number of its connection.

/// To the home worker of the key: claims the session. Is answered with ClaimGranted.
struct ClaimSession {
  std::string key;
  uint64_t ticket = 0;
};
struct ClaimGranted {
  uint64_t ticket = 0;
  uint32_t holder = 0;  // worker that has the session; kNoWorker: there is none
};
/// To the home worker: ends the claim. The next one is granted.
struct ClaimSettled {
  std::string key;
  uint32_t holder = 0;
};
/// To the home worker: the sender's session has ended without a claim.
struct SessionEnded {
  std::string key;
};

/// To the holder: asks for the session. Is answered with SessionDenied, SessionAbsent, SessionComing or SessionMoved.
struct RequestSession {
  std::string key;
  uint64_t ticket = 0;
  session::Owner claimant;
  Successor successor;
};
/// The session belongs to another owner.
struct SessionDenied {
  uint64_t ticket = 0;
};
/// The session that the ticket waited for does not exist any more.
struct SessionAbsent {
  uint64_t ticket = 0;
  bool was_durable = false;  // its end has to be on disk before CONNACK
};
/// The session has subscriptions, which the receiver routes to itself before it asks for the rest by FetchSession.
struct SessionComing {
  uint64_t ticket = 0;
  SubscriptionMap subscriptions;
  bool durable = false;
};
struct FetchSession {
  std::string key;
  uint64_t ticket = 0;
};
struct SessionMoved {
  uint64_t ticket = 0;
  uint64_t uid = 0;
  std::unique_ptr<session::Session> session;  // null: it has ended meanwhile
  SessionQuota::Slot slot;
  std::vector<uint64_t> seen;  // by worker: sequence of its last message that the session has
};
/// Asks to end an offline session that a new one has displaced.
struct EvictSession {
  SessionQuota::Candidate candidate;
};

// --- subscriptions

/// To the hub: the sender has its first subscription of a memory session to the filter, or has no more.
struct FilterAnnounced {
  std::string filter;
  bool present = false;
};
/// A session of the sender is a member of a shared group.
struct MemberAnnounced {
  std::string group;
  uint64_t uid = 0;
  topics::MemberState state{};
};
struct MemberLeft {
  std::string group;
  uint64_t uid = 0;
};
/// To the home worker of the filter: asks for it on behalf of one session. Is answered with ExclusiveReply.
struct ExclusiveRequest {
  std::string filter;
  std::string key;  // of the session
  std::string user;
  uint64_t uid = 0;
  uint64_t request = 0;  // the sender's number
};
struct ExclusiveReply {
  uint64_t request = 0;
  bool granted = false;
};
struct ExclusiveHeld {
  std::string filter;
  std::string key;
  std::string user;
  uint64_t uid = 0;
};
struct ExclusiveReleased {
  std::string filter;
  uint64_t uid = 0;
  bool moves = false;  // the session keeps the filter on another node
};
/// To all workers: another session of the cluster has the filter.
struct ExclusiveRevoked {
  std::string filter;
  std::string key;
};

// --- security

/// To the home worker of the client id, which detects flapping clients.
struct ConnectionEnded {
  std::string client_id;
  std::string address;  // network of the client
};

using ToHub = std::variant<Preload, ClusterPublish, Redistribute, LoadReported, DemandQuery, ClusterSync, DeliveryPtr,
                           FilterAnnounced, SessionReported, SessionGone, SubscriptionReported, LockSession, CancelLock,
                           UnlockSession, SessionExported, DiscardDone>;

using WorkerMessage =
    std::variant<RoutedMessage, ForwardDurable, PublishResultMoved, PausePublisher, SubscriberLeftBehind, SyncRequest,
                 SyncReply, ClaimSession, ClaimGranted, ClaimSettled, SessionEnded, RequestSession, SessionDenied,
                 SessionAbsent, SessionComing, FetchSession, SessionMoved, EvictSession, MemberAnnounced, MemberLeft,
                 ExclusiveRequest, ExclusiveReply, ExclusiveHeld, ExclusiveReleased, ExclusiveRevoked, ConnectionEnded,
                 ToHub, HubReply, HubMessage, DeliveryPtr, SessionLocked, ExportSession, ImportSession, DiscardJournal,
                 SubscriptionGap>;

/// Combines lambdas for std::visit().
template <class... Handlers>
struct Overloaded : Handlers... {
  using Handlers::operator()...;
};

}  // namespace ph::broker

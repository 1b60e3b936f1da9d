// LinkMessages: keeps the messages from links for absent subscribers during the first two minutes after a start, and
// counts those that end without a subscriber (docs/after_a_start.md). It is the only writer of the records of
// SubscriptionHistory and StartBacklog. Owned by the Broker, and used on the loop of the worker kEventWorker.
//
// Records in the journal. Each value begins with its version; a damaged or newer record is counted and erased.
//   m/j/s/<name>      a subscription of a session in memory. <name>: subscription_name()
//   m/j/a/<name>      an awaited subscription: varint key of its first message
//   m/j/m/<u64 key>   a kept message: u8 flags (1: for anyone, 2: received), varint stream, position and part of its
//                     origin, then the message as in core/session/records.h
#pragma once

#include <memory>
#include <set>
#include <tuple>

#include "service/broker/router.h"

namespace ph::broker {

/// The worker that publishes all messages of the event plane. With several, the messages of one publisher at another
/// site could overtake each other: they have different topics, and may come in different streams.
inline constexpr uint32_t kEventWorker = 0;

enum class EventKind : uint8_t {
  local,            // it has crossed no link
  from_link,        // an event of another node
  command,          // it must not wait for a slow device, because the commands of all others follow it
  waiting_command,  // a command that has waited for this gateway, and therefore also waits for a subscriber
};
EventKind event_kind(const port::Message& message);

/// A message of the event plane on its way to kEventWorker.
struct PublishedEvent {
  std::shared_ptr<session::Message> message;
  Duration age{};
  EventKind kind = EventKind::local;
};

class LinkMessages {
 public:
  static constexpr Duration kClientsReturn = std::chrono::minutes(2);  // the longest back-off of a Paho client
  static constexpr size_t kBytesMax = size_t{64} << 20;

  LinkMessages(WorkerContext& context, NodeIndexes& indexes, RouteReplica& routes, Router& router);

  /// Before the loops run, after the sessions were restored. Errors: of the store.
  Result<> recover(Journal& journal);
  /// Begins the two minutes.
  void start();
  /// Writes the changes of the history and the backlog.
  void write();

  /// Call before a message is routed. Returns true if it is kept; `completion` then also waits for its record.
  bool keep(const session::MessagePtr& message, EventKind kind, const PublishCompletionPtr& completion);
  /// Call for each message from a link that no subscriber has got or will get, whether it was kept or not. A kept one
  /// may have expired.
  void end_without_subscriber(const session::Message& message);

 private:
  bool restore_message(ByteView key, ByteView value);
  bool awaits(ByteView name);
  bool may_store() const;
  void write_backlog();
  void tick();

  WorkerContext& context_;
  NodeIndexes& indexes_;
  RouteReplica& routes_;
  Router& router_;
  Instant until_{};
  std::set<std::tuple<uint64_t, uint64_t, uint64_t>> restored_;  // the origins of the restored messages
  const std::unique_ptr<port::Timer> timer_ = context_.loop.make_timer();
};

}  // namespace ph::broker

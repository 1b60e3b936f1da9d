// RetainedMessages: a worker's access to the retained messages of the node, those of clients and those below $SYS.
// See docs/routes.md.
//
// Messages below $SYS have a store of their own: they count for no client's limit and are not written to disk.
#pragma once

#include "service/broker/node_indexes.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

class RetainedMessages {
 public:
  RetainedMessages(WorkerContext& context, NodeIndexes& indexes);

  NodeIndexes& indexes() const { return indexes_; }
  /// Call when the options have changed.
  void set_limits();

  RetainedStore& of_topic(ByteView topic) { return topic.starts_with("$SYS/") ? sys_ : clients_; }
  /// The filter may be exclusive.
  RetainedStore& of_filter(ByteView filter);

  /// Reserves room for a message that has `retain`. The error is the limit that it has met, which is counted. Unless it
  /// is `refusable`, the caller delivers it without the flag, so the count is that of a drop.
  std::expected<RetainedPlace, RetainedRoom::Lack> reserve(const session::MessageView& message, bool refusable);
  /// Does the same for a delayed message of an earlier run.
  RetainedPlace reserve_again(const session::MessageView& message) { return clients_.reserve_again(message); }
  /// For a message whose publisher cannot be refused: returns true, and records the drop, if its user's share is used
  /// up. It must then lose `retain`, or that user could fill the stores of other sites. If only this store is full, the
  /// flag stays, so that other sites still retain the message, and keep() records the drop.
  bool exceeds_share(const session::MessageView& message);

  /// Call before the loops run.
  void set_version_min(uint64_t version) { version_ = std::max(version_.load(), version); }
  /// Gives a retained message that is published at this node its stamp. Call it before a route takes the message.
  void stamp(session::Message& message);
  /// Returns the message, or a copy of it with a stamp.
  session::MessagePtr stamped(const session::MessagePtr& message);
  /// Compares a message of the event plane with the value of its topic, and clears `retain` if that one is newer.
  RetainedStore::Arrival admit(const std::shared_ptr<session::Message>& message);
  /// Sets the retained message of the topic, and returns its version; 0: it has no room, or a newer value.
  uint64_t keep(session::Outgoing& message);
  /// Returns true if keep() has refused the message because its topic has a newer value.
  bool has_newer(const session::Message& message);
  /// Runs `then` with a copy of the value or deletion of a topic, for subscribers who have got an older message since.
  /// Gateways take it as an offer, which they ignore if they have the value. It does not run if there is none, or if
  /// its successor follows in any case.
  void repeat(const std::string& topic, std::function<void(const session::MessagePtr&)> then, port::Task done,
              bool first = true);
  /// Returns whether kRetainedWriter has to call store() after keep().
  bool is_stored(ByteView topic) const { return context_.durable && !node_local(topic); }
  /// Writes the present value of the topic to the journal, if this worker is kRetainedWriter.
  void store(ByteView topic);
  /// Returns a number that increases with each message that any thread sets.
  uint64_t changes() const { return clients_.changes() + sys_.changes(); }
  /// Sets a message of the journal, at start.
  void restore(const session::MessagePtr& message, uint64_t version);
  /// Sets a message that a crash kept from being retained.
  void redo(const session::MessagePtr& message);
  /// Removes expired messages, and posts the balance.
  void sweep(Instant now);

 private:
  bool needs_stamp(const session::Message& message) const;
  bool spares_command(const session::Message& message);

  WorkerContext& context_;
  NodeIndexes& indexes_;
  RetainedStore& clients_;
  RetainedStore& sys_;
  std::atomic<uint64_t>& version_;
  session::Outgoing outgoing_;
};

}  // namespace ph::broker

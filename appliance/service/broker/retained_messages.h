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

  /// Call when the options have changed.
  void set_limits();

  RetainedStore& of_topic(ByteView topic) { return topic.starts_with("$SYS/") ? sys_ : clients_; }
  /// The filter may be exclusive.
  RetainedStore& of_filter(ByteView filter);

  /// Returns whether the limits of the publisher allow to retain the message.
  bool fits_user(const session::MessageView& message) { return clients_.fits_user(message); }
  /// Clears `retain` if these limits are reached. For messages whose publisher cannot get a reason code.
  void restrict(session::Message& message);

  /// Call before the loops run.
  void set_version_min(uint64_t version) { version_ = std::max(version_.load(), version); }
  /// Sets the retained message of the topic, and returns its version.
  uint64_t keep(session::Outgoing& message);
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
  /// Removes expired messages.
  void sweep(Instant now);

 private:
  WorkerContext& context_;
  RetainedStore& clients_;
  RetainedStore& sys_;
  std::atomic<uint64_t>& version_;
  session::Outgoing outgoing_;
};

}  // namespace ph::broker

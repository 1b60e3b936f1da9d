// RetainedMessages: this worker's copies of the retained messages, those of clients and those below $SYS. All workers
// have equal copies; the home worker of a topic writes its message to the journal. See docs/routes.md.
//
// Messages below $SYS have a store of their own: they count for no client's limit and are not written to disk.
#pragma once

#include "service/broker/retained.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

class RetainedMessages {
 public:
  explicit RetainedMessages(WorkerContext& context);
  /// Call before the loops run, when the workers are connected.
  void set_budgets();

  /// Call when the options have changed.
  void set_limits();

  RetainedStore& of_topic(ByteView topic) { return topic.starts_with("$SYS/") ? sys_ : clients_; }
  /// The filter may be exclusive.
  RetainedStore& of_filter(ByteView filter);

  /// Returns whether the limits of the publisher allow to retain the message.
  bool fits_user(const session::MessageView& message) { return clients_.fits_user(message); }
  /// Clears `retain` if these limits are reached. For messages whose publisher cannot get a reason code.
  void restrict(session::Message& message);

  uint64_t next_version() {
    return context_.hub ? context_.hub->state.clock.next(context_.loop.wall_now()) : ++version_;
  }
  void set_version_min(uint64_t version) { version_ = std::max(version_, version); }
  /// Sets the retained message of the topic unless there is a newer one.
  void keep(session::Outgoing& message, RetainedVersion version);
  /// Sets a message of the journal, at start.
  void restore(const session::MessagePtr& message, uint64_t version);
  /// Sets a message that a crash kept from being retained.
  void redo(const session::MessagePtr& message);
  /// Removes expired messages.
  void sweep(Instant now);

 private:
  void store(ByteView topic, uint64_t version);

  WorkerContext& context_;
  RetainedStore clients_;
  session::Counters sys_counters_;  // of sys_: the worker's own count the messages of clients
  RetainedStore sys_;
  uint64_t version_ = 0;
  session::Outgoing outgoing_;
};

}  // namespace ph::broker

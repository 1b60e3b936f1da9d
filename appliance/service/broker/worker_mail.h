// WorkerMail: the messages between this worker and the others. Messages are collected during a turn of the loop and
// pushed at its end, one batch for each receiver (mailbox.h).
//
// when_handled() is the only barrier between workers: it runs a task after the other workers have handled everything
// that this one had sent. SUBACK, session moves and the event plane rely on it (docs/routes.md).
//
// Threads: overloaded() and deliver() may be called from any, all else from the worker's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "port/loop.h"
#include "service/broker/mailbox.h"

namespace ph::broker {

class WorkerMail {
 public:
  /// The worker.
  class Owner {
   public:
    virtual ~Owner() = default;
    /// `from` is the sending worker.
    virtual void on_message(uint32_t from, WorkerMessage& message) = 0;
    /// Messages are about to leave. State on which they build has to be handed to the journal before that.
    virtual void before_push() = 0;
    /// Returns true to omit before_push() for a turn in which only RoutedMessage and ClusterPublish leave.
    virtual bool lingers() { return false; }
  };

  WorkerMail(uint32_t index, size_t bytes_max, port::Loop& loop, Owner& owner)
      : index_(index), bytes_max_(bytes_max), loop_(loop), owner_(owner) {}

  /// Call before the loops run, with the mail of all workers in their order. `hub` is null without a cluster.
  void connect(std::vector<WorkerMail*> workers, WorkerMail* hub = nullptr);
  uint32_t workers() const { return workers_; }
  /// Returns the number of mailboxes. The hub has the one after those of the workers.
  uint32_t mailboxes() const { return static_cast<uint32_t>(all_.size()); }
  /// Returns the worker that decides about a name: a session key, a client id, a filter or a retained topic.
  uint32_t home_of(ByteView name) const { return static_cast<uint32_t>(std::hash<ByteView>{}(name) % workers_); }

  // --- sending
  /// Puts the message into the mailbox of the worker, which may be this one. `bytes`: memory that it refers to.
  void send(uint32_t worker, WorkerMessage message, size_t bytes = 0);
  /// Handles the message at once if `worker` is this one.
  void send_or_handle(uint32_t worker, WorkerMessage message);
  /// Sends a copy to each other worker.
  template <class M>
  void send_to_others(const M& message) {
    for (uint32_t w = 0; w < workers_; ++w)
      if (w != index_) send(w, message);
  }
  /// Sends an announcement that when_routes_known() waits for.
  template <class M>
  void announce(const M& message) {
    if (workers_ > 1) require_round();
    send_to_others(message);
  }
  /// Sends a PUBLISH. Returns the message to be completed, valid until the next call of this object.
  RoutedMessage& send_routed(uint32_t worker, session::Outgoing& message, bool shared);
  /// Returns whether the worker has more messages to handle than it should, those not pushed yet included.
  bool full(uint32_t worker) const;
  /// Returns the mask of the workers that may not have handled all messages of this one.
  uint64_t busy_workers() const;
  bool overloaded() const { return mailbox_.weight() > bytes_max_; }

  // --- barriers
  /// Runs `then` when the other workers have handled all messages that were sent before this call.
  void when_handled(port::Task then);
  /// The same, but only announcements count: runs `then` at once if the other workers have received all of them.
  void when_routes_known(port::Task then);
  /// Makes when_routes_known() wait until this worker has the messages that the others and the hub have routed so far.
  void require_round() { announced_ += mailboxes() > 1; }

  // --- turns
  /// Pushes everything at the end of this turn.
  void schedule_push();
  void push();
  /// Before the loops run: pushes everything, and handles it on all workers.
  void exchange_now();

 private:
  static constexpr size_t kReservedMax = 256;
  struct Round {
    size_t missing = 0;
    uint64_t announced = 0;
    std::vector<port::Task> then;
  };
  Batch& outbox(uint32_t worker);
  void end_turn();
  void deliver_outboxes();
  void deliver(std::unique_ptr<Batch> batch);
  void read();
  void on(uint32_t from, const SyncRequest& m);
  void on(const SyncReply& m);

  const uint32_t index_;
  const size_t bytes_max_;
  port::Loop& loop_;
  Owner& owner_;
  std::vector<WorkerMail*> all_;
  uint32_t workers_ = 0;
  Mailbox mailbox_;
  std::vector<std::unique_ptr<Batch>> outboxes_;
  std::vector<size_t> last_sizes_;  // by mailbox: the next batch reserves room for as many messages as the last one had
  bool push_scheduled_ = false;
  bool only_routed_ = true;  // the outboxes have only RoutedMessage and ClusterPublish
  uint64_t announced_ = 0;   // announcements sent,
  uint64_t known_ = 0;       // and how many of them all workers have handled
  std::vector<port::Task> waiting_;
  std::map<uint64_t, Round> rounds_;
  uint64_t last_round_ = 0;
};

}  // namespace ph::broker

// DurableSessions: connects the sessions of a worker to the journal. It implements session::Keeper: collects the
// changes of a turn as encoded records, submits them as one batch, and delays tasks until their turn is on disk. Owned
// by the worker, used on its loop.
#pragma once

#include <deque>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "core/session/keeper.h"
#include "core/session/records.h"
#include "core/session/session.h"
#include "service/broker/journal.h"
#include "service/broker/pending_entries.h"

namespace ph::broker {

// Large class: one function for each kind of record.
class DurableSessions final : public session::Keeper, public session::MessageNumbers {
 public:
  /// `schedule`: requests a call of flush() at the end of this turn.
  DurableSessions(uint32_t worker, Journal& journal, port::Loop& loop, std::function<void()> schedule)
      : sharing(journal.sharing),
        worker_(worker),
        journal_(journal),
        loop_(loop),
        schedule_(std::move(schedule)),
        hurry_(sharing, loop) {}

  // session::Keeper
  void add(uint64_t uid, uint64_t sequence, const session::MessagePtr& message, uint8_t qos, bool retain,
           std::span<const uint32_t> subscription_ids, const session::SharedKey& shared) override;
  void change(uint64_t uid, const session::KeptEntry& entry, uint64_t number) override;
  void remove(uint64_t uid, uint64_t sequence, uint64_t number, size_t bytes = 0) override;
  void inbound(uint64_t uid, uint16_t packet_id, bool awaits) override;
  void touch(session::Session& session) override;
  void touch_queue(session::Session& session) override;
  uint64_t turn() const override { return turn_; }
  bool durable(uint64_t turn) const override { return turn <= durable_; }
  bool may_send(uint64_t turn) const override { return !waits() || durable(turn); }
  void wake(session::Session& session) override;
  session::KeptPage load(uint64_t uid, uint64_t from, size_t messages_max, size_t bytes_max,
                         std::span<const uint64_t> omitted) override;

  // session::MessageNumbers
  uint64_t next() override;

  // --- other records
  session::Clock clock() const { return journal_.clock(loop_); }
  /// `created`: the store does not have the key.
  void put(std::string key, std::string value, bool created = false);
  void erase(std::string key);
  /// Stores the message for a record of this turn that names it.
  void refer_to(const session::MessagePtr& message) { batch_.references.push_back({message->number, message}); }
  /// Records that a session has a message, if it could be routed again after a crash.
  void note_receiver(uint64_t uid, const session::Message& message, const session::SharedKey& shared);
  /// Ends the record of a Delivery, unless `record` is 0.
  void delivered(uint64_t record, const session::Message& message);
  /// Decodes a message of another node, whose clock is `ahead` of this one, and gives it a number. Returns null if it
  /// is not valid.
  session::MessagePtr adopt(ByteView encoded, Duration ahead);
  /// Returns the number of records that the journal could not read.
  uint64_t damaged() const { return journal_.stats().damaged_records; }
  void subscribed(uint64_t uid, const std::string& filter, const session::Subscription& subscription);
  void unsubscribed(uint64_t uid, const std::string& filter);
  void will(uint64_t uid, const std::optional<session::SessionWill>& will);
  void retained(const std::string& topic, uint64_t version, const session::MessagePtr& message);
  /// Stores a delayed message. tapping() changes its record, delayed_done() ends it. `redo`: sessions of other workers
  /// got the message, too.
  void put_off(const session::MessagePtr& message, const session::DelayedRecord& record);
  port::WriteBatch tapping(uint64_t number, const session::DelayedRecord& record) const;
  void delayed_done(uint64_t number, bool redo);
  /// Writes the session's record, and forgets the session, which leaves this worker or is about to end.
  void leave(session::Session& session);
  /// Forgets the session without writing its record.
  void forget(session::Session& session);
  /// The session has ended, and other members get the messages of its shared groups; a restart continues with that.
  /// Replaces the session's record in the same turn, so that the store never has two sessions with one key.
  void ending(const session::Session& session);
  void ended(uint64_t uid);
  /// Stores a QoS 2 message before it is routed. Message::redo is set.
  void record(uint64_t uid, uint16_t packet_id, const session::MessagePtr& message);
  /// Returns the same records for the commit of a tap. Call record() after that commit, and tapped() in any case.
  port::WriteBatch recording(uint64_t uid, uint16_t packet_id, const session::Message& message);
  /// The publish of a recording() has ended. If its session has ended before, erases the records that came too late.
  void tapped(uint64_t uid);
  /// All queues have the message on disk.
  void routed(uint64_t uid, uint16_t packet_id, uint64_t number);

  /// Returns whether a session got this event before the restart. uid 0: any session, by that shared group.
  bool got(const session::Origin& origin, uint64_t uid, const session::SharedKey& shared);

  // --- waiting
  /// Returns whether clients wait for the disk: not with durability = "lazy".
  bool waits() const { return journal_.durability() == Durability::fsync; }
  bool behind() const { return journal_.behind(); }
  uint64_t waiting_bytes() const { return journal_.waiting_bytes(); }
  /// Returns whether the waiting bytes are at twice their bound. Clients with durable sessions are then refused.
  bool far_behind() const { return waiting_bytes() > 2 * limits::kJournalBytesMax; }
  /// Returns the number of changed records. It shows whether a client's packets have caused writes.
  uint64_t changes() const { return changes_; }
  /// Returns the number of added queue entries. It shows whether a message reached a durable session here.
  uint64_t added() const { return added_; }
  /// Runs `then` when the turn is on disk; at once if it is, or if clients do not wait for the disk.
  /// `spaced`: the sync may wait some milliseconds for further tasks (WorkerHurry).
  void after(uint64_t turn, port::Task then, bool spaced = false);
  /// Does the same even if clients do not wait for the disk.
  void once_durable(uint64_t turn, port::Task then);
  /// Reports that this worker's sessions have all messages of `source` up to the sequence.
  void acknowledge(uint32_t source, uint64_t sequence) {
    batch_.durable_acks.push_back({source, sequence});
    dirty_ = true;
  }
  /// Submits a batch at the end of this turn, even an empty one.
  void mark_dirty() {
    dirty_ = true;
    if (!std::exchange(scheduled_, true)) schedule_();
  }

  /// Writes the next batch at once, even with durability = "lazy".
  void hurry() { urgent_ = true; }
  /// Returns true if the turn should continue, so that clients can acknowledge its queue entries. `schedule` is then
  /// called again at the next change, and at the latest after `timeout` plus a short time for each entry.
  bool linger(Duration timeout);
  /// Ends the turn: submits its batch. `awaited`: see JournalBatch.
  void flush(uint64_t awaited);
  void on_durable(uint64_t turn);

  /// Batches may wait for a shared sync. Not in a cluster, where other nodes wait for them unseen.
  bool shares_syncs = false;
  SyncSharing& sharing;

 private:
  void end_linger();
  void write_record(session::Session& session);

  const uint32_t worker_;
  Journal& journal_;
  port::Loop& loop_;
  std::function<void()> schedule_;
  JournalBatch batch_;
  PendingEntries pending_;  // part of the turn, but not of batch_ yet
  std::unique_ptr<port::Timer> linger_timer_;
  Instant linger_until_{};
  // The turn has only pending entries, removed entries and deliveries, and records of sessions.
  bool may_linger_ = true;
  bool dirty_ = false;
  bool scheduled_ = false;
  bool urgent_ = false;
  uint64_t turn_ = 1;
  uint64_t durable_ = 0;
  uint64_t added_ = 0;
  uint64_t changes_ = 0;
  std::vector<session::Session*> touched_;
  struct Tapping {
    size_t messages = 0;
    bool session_ended = false;
  };
  std::map<uint64_t, Tapping> tapping_;                        // by uid
  std::deque<std::pair<uint64_t, session::Session*>> waking_;  // by turn
  std::deque<std::pair<uint64_t, port::Task>> waiting_;        // by turn
  WorkerHurry hurry_;                                          // while waiting_ has tasks
  uint64_t numbers_next_ = 0;
  uint64_t numbers_end_ = 0;
};

}  // namespace ph::broker

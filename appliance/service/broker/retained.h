// RetainedStore: retained messages by topic. Threads: any; callbacks run under the mutex and must not use the store.
//
// The highest (version, worker) wins, whatever the order of the calls; a cleared topic keeps a tombstone for
// kTombstoneAge, far longer than a call can be late, unless there are too many of them.
//
// Bounds: those of retained_room.h. They apply once, where a message enters the broker or cluster: in reserve() if its
// publisher can be refused, otherwise in keep(). A value from the disk or from another member has passed them.
//
// These versions order the calls within one broker or cluster. Between sites, the stamps of the messages decide, once,
// when a message enters the broker (keep(); service/events/docs/retained_state.md).
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <expected>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "base/drop_book.h"
#include "base/time.h"
#include "core/mqtt_topics/topic_index.h"
#include "core/session/counters.h"
#include "core/session/message.h"
#include "core/session/retained_order.h"
#include "service/broker/retained_conflicts.h"
#include "service/broker/retained_history.h"
#include "service/broker/retained_room.h"

namespace ph::broker {

struct RetainedVersion {
  uint64_t number = 0;
  uint32_t worker = 0;
  auto operator<=>(const RetainedVersion&) const = default;
};

class RetainedStore {
  using Expiries = std::multimap<Instant, std::string>;
  struct Entry {
    session::MessagePtr message;  // null: cleared
    RetainedVersion version;
    Expiries::iterator due;  // end(): it never expires
    uint64_t change = 0;     // changes() when the message was set
  };

 public:
  static constexpr Duration kTombstoneAge = std::chrono::minutes(1);
  static constexpr size_t kTombstonesMax = 10'000;  // more, or more bytes: the oldest go
  static constexpr size_t kTombstoneBytesMax = size_t{4} * 1024 * 1024;

  /// Only this store may write `counters`. `shows_messages`: in Counters::retained.
  RetainedStore(size_t messages_max, size_t bytes_max, session::Counters& counters, bool shows_messages = true)
      : room_(std::make_shared<RetainedRoom>(RetainedRoom::Limits{messages_max, bytes_max})),
        counters_(counters),
        shows_messages_(shows_messages) {}

  RetainedRoom& room() { return *room_; }
  /// Call before the loops run.
  void set_ledger(DropLedger* ledger) { book_.set_ledger(ledger); }

  /// Reserves room for a value, so that keep() cannot lack it. The error is a limit that the caller has to count().
  std::expected<RetainedPlace, RetainedRoom::Lack> reserve(const session::MessageView& value);
  /// Reserves room for a value that was admitted in an earlier run.
  RetainedPlace reserve_again(const session::MessageView& value);
  RetainedRoom::Lack lack(const session::MessageView& value);
  /// Counts a message that has no room. If it is `delivered` instead of refused, that is a drop, with an alarm.
  void count(RetainedRoom::Lack lack, ByteView topic, bool delivered);

  /// An empty payload clears [MQTT-3.3.1-6, MQTT-3.3.1-7]. False: nothing has changed. `stored`: it is from the disk.
  bool set(session::Outgoing& message, RetainedVersion version, Instant now, bool stored = false) {
    const session::MessagePtr value = session::without_records(message.share());  // copies the payload
    const std::lock_guard lock(mutex_);
    return set_locked(value, version, now, stored);
  }
  /// Sets a message that enters the broker here, unless the topic has a newer stamp, or there is no room. Returns its
  /// version, which it takes from next_version() under the mutex, so that versions and stamps have the same order;
  /// 0: it is not retained, and the present value stays. An own message that a wrong clock beats gets a higher stamp.
  template <class NextVersion>
  uint64_t keep(session::Outgoing& message, uint32_t worker, Instant now, NextVersion next_version) {
    session::MessagePtr value = session::without_records(message.share());
    const std::lock_guard lock(mutex_);
    const session::MessagePtr present = value->stamp ? state_of(value->topic) : nullptr;
    if (present && !session::replaces(*value, *present, history_.own_node())) {
      // The present value may have been raised while its successor waited for a route's sync.
      const bool follows = present->raised && value->received >= present->received;
      const session::DatedVersion winner = session::dated_version(*present);
      if (!session::is_own(*value) || !(follows || is_wrongly_beaten(session::dated_version(*value), winner))) return 0;
      message.reset(raised_above(*message.share(), winner.version));
      value = session::without_records(message.share());
    }
    if (drops_without_room(*value)) return 0;
    const uint64_t version = next_version();
    set_locked(value, {version, worker}, now, false);
    return version;
  }

  /// What a retained message from another site means for its topic.
  enum class Arrival : uint8_t {
    newer,
    older,
    overruled,   // an offered value that would have beaten a younger one of this node, which now has a higher stamp
    known,       // an offered value that changes nothing
    relabelled,  // likewise, but the topic now has its stamp and path, and has to be stored again
  };
  Arrival examine(const session::MessagePtr& message);
  /// Gives the topic's value a stamp above the winner, if it is an own one with this stamp that is wrongly beaten.
  /// Returns it then, and otherwise null.
  session::MessagePtr raise(ByteView topic, RetainedStamp stamp, const session::DatedVersion& winner);
  /// Returns the stamp for a value of the topic that is published now. It is above all that this node has seen of it.
  RetainedStamp next_stamp(ByteView topic, uint64_t origin, WallTime now);
  /// Returns the value of the topic, or else its remembered deletion; null: neither.
  session::MessagePtr find_state(ByteView topic) { return find_with_version(topic, true).first; }
  link::RetainedDigests digests(link::RetainedPath path, std::optional<uint64_t> origin, size_t parts) const;
  link::RetainedRuns runs() const;
  RetainedHistory::Forgotten forget_deletions(Instant now);
  /// Call before the loops run.
  RetainedHistory& history() { return history_; }

  /// Returns the retained message of a topic; null: none.
  session::MessagePtr find(ByteView topic) { return find_with_version(topic).first; }
  std::pair<session::MessagePtr, RetainedVersion> find_with_version(ByteView topic, bool or_deletion = false) {
    const std::lock_guard lock(mutex_);
    const Entry* e = index_.find(topic);
    if (e && e->message) return {e->message, e->version};
    return {or_deletion ? history_.deletion(topic) : nullptr, e ? e->version : RetainedVersion()};
  }

  /// Calls visit(const MessagePtr&) for each live message that the filter matches.
  template <class Visit>
  void match(ByteView filter, Instant now, Visit&& visit) {
    const std::lock_guard lock(mutex_);
    index_.match(filter, [&](Entry& e) {
      if (e.message && !session::expired(e.message->view(), now)) visit(e.message);
    });
  }
  /// Calls visit(const MessagePtr&) for the live messages whose topics follow `after`, in the order of level_order.h,
  /// until it returns false. Returns false if it did.
  template <class Visit>
  bool visit_after(const std::optional<std::string>& after, Instant now, Visit&& visit) {
    const std::lock_guard lock(mutex_);
    return index_.visit_after(after, [&](const Entry& e) {
      return !e.message || session::expired(e.message->view(), now) || visit(e.message);
    });
  }
  /// Number of messages set so far, by which a Search leaves out later ones.
  uint64_t changes() const { return changes_; }
  /// Returns the number of messages that were replaced, cleared or have expired so far.
  uint64_t removals() const { return removals_; }

  /// Does the same in steps, for messages that were set before `changes`. Ends before the store.
  class Search {
   public:
    Search(RetainedStore& store, std::string filter, uint64_t changes, bool with_deletions = false)
        : mutex_(store.mutex_), changes_(changes) {
      const std::lock_guard lock(mutex_);
      if (with_deletions) deletions_.emplace(store.history_.deletions(), filter);
      walk_.emplace(store.index_, std::move(filter));
    }
    ~Search() {
      const std::lock_guard lock(mutex_);
      walk_.reset();
      deletions_.reset();
    }
    /// Visits up to `nodes` nodes of the index and subtracts them. Returns whether the search has ended.
    template <class Visit>
    bool step(size_t& nodes, Instant now, Visit&& visit) {
      const std::lock_guard lock(mutex_);
      const bool ended = walk_->step(nodes, [&](Entry& e) {
        if (e.message && e.change <= changes_ && !session::expired(e.message->view(), now)) visit(e.message);
      });
      return ended && (!deletions_ || deletions_->step(nodes, visit));
    }

   private:
    std::mutex& mutex_;
    std::optional<topics::TopicIndex<Entry>::Walk> walk_;  // the index has a list of its walks
    std::optional<RetainedHistory::Deletions::Walk> deletions_;
    const uint64_t changes_;
  };

  /// Forgets old tombstones and expired messages. Calls gone(topic) for each of the latter.
  template <class Gone>
  void sweep(Instant now, Gone&& gone) {
    const std::lock_guard lock(mutex_);
    while (!tombstones_.empty() && tombstones_.front().since + kTombstoneAge <= now) forget_tombstone();
    while (!expiries_.empty() && expiries_.begin()->first <= now) {
      const std::string topic = expiries_.begin()->second;
      Entry& e = *index_.find(topic);
      const size_t size = e.message->bytes();
      room_->replace(topic, e.message.get(), nullptr);
      note_expiry(e.message);
      tombstone(topic, e.version, now);
      messages_.subtract();
      bytes_ -= size;
      book_.drop(counters_, DropReason::retained_expired, {topic});
      gone(topic);
    }
    update_counter();
    book_.close(messages_);
  }
  size_t tombstones() const {
    const std::lock_guard lock(mutex_);
    return tombstones_.size();
  }

  size_t messages() const { return messages_; }
  size_t bytes() const {
    const std::lock_guard lock(mutex_);
    return bytes_;
  }

  RetainedConflicts conflicts;

 private:
  struct Tombstone {
    std::string topic;
    RetainedVersion version;
    Instant since;
  };

  bool set_locked(const session::MessagePtr& message, RetainedVersion version, Instant now, bool stored);
  const session::Message* value_of(ByteView topic);
  bool drops_without_room(const session::Message& value);
  void count_locked(RetainedRoom::Lack lack, const DroppedMessages& message);
  session::MessagePtr state_of(ByteView topic);
  Arrival settle(const session::MessagePtr& message, const session::MessagePtr& present);
  session::MessagePtr raised_above(const session::Message& own, uint64_t version);
  void relabel(const session::MessagePtr& present, const session::MessagePtr& successor);
  void note_expiry(const session::MessagePtr& message);
  void tombstone(ByteView topic, RetainedVersion version, Instant now) {
    forget_expiry(index_.find(topic));
    index_.set(topic, Entry{nullptr, version, expiries_.end()});
    tombstones_.push_back({std::string(topic), version, now});
    tombstone_bytes_ += topic.size();
    while (tombstones_.size() > kTombstonesMax ||
           (tombstone_bytes_ > kTombstoneBytesMax && tombstones_.size() > 1))  // not the one just made
      forget_tombstone();
  }
  void forget_tombstone() {
    const Tombstone t = std::move(tombstones_.front());
    tombstones_.pop_front();
    tombstone_bytes_ -= t.topic.size();
    const Entry* e = index_.find(t.topic);
    if (e && !e->message && e->version == t.version) index_.erase(t.topic);
  }
  void forget_expiry(Entry* old) {
    if (old && old->due != expiries_.end()) expiries_.erase(old->due);
  }
  void update_counter() {
    removals_ = changes_ - messages_;
    if (shows_messages_) counters_.retained = messages_;
  }

  mutable std::mutex mutex_;
  const std::shared_ptr<RetainedRoom> room_;
  session::Counters& counters_;
  const bool shows_messages_;
  DropBook book_{MessageHolder::retained};
  topics::TopicIndex<Entry> index_;
  RetainedHistory history_;
  uint64_t last_stamp_ = session::kFirstRetainedVersion;  // version
  std::deque<Tombstone> tombstones_;
  size_t tombstone_bytes_ = 0;
  Expiries expiries_;
  size_t bytes_ = 0;
  Counter messages_, changes_, removals_;  // are read without the mutex
};

}  // namespace ph::broker

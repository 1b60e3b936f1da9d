// RetainedStore: retained messages by topic. Threads: any; callbacks run under the mutex and must not use the store.
//
// The highest (version, worker) wins, whatever the order of the calls; a cleared topic keeps a tombstone for
// kTombstoneAge, far longer than a call can be late, unless there are too many of them. Bounds:
// messages and bytes, then no new topic is kept (dropped_retained_full); existing topics may always be replaced or
// cleared. Limits of one user are below these, so that no client can use up the store. The publisher's worker applies
// them before the message is routed (fits_user()).
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>

#include "base/time.h"
#include "core/mqtt_topics/topic_index.h"
#include "core/session/counters.h"
#include "core/session/message.h"
#include "service/broker/user_budgets.h"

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
      : messages_max_(messages_max), bytes_max_(bytes_max), counters_(counters), shows_messages_(shows_messages) {}

  void set_limits(size_t messages_max, size_t bytes_max) {
    const std::lock_guard lock(mutex_);
    messages_max_ = messages_max;
    bytes_max_ = bytes_max;
  }
  /// Limits of the messages that one user has published (MessageView::quota).
  void limit_users(size_t messages_max, size_t bytes_max) {
    const std::lock_guard lock(mutex_);
    user_messages_max_ = messages_max;
    user_bytes_max_ = bytes_max;
  }
  /// Checks users against these budgets, too. Call before the loops run.
  void set_budgets(UserBudgets& budgets, bool durable) {
    budgets_ = &budgets;
    durable_ = durable;
  }
  /// Returns whether the publisher's limits allow to keep the message. A value that is no larger than the present one
  /// of its topic always fits.
  bool fits_user(const session::MessageView& m) {
    if (!m.quota || m.payload.empty()) return true;
    const std::lock_guard lock(mutex_);
    const Entry* const entry = index_.find(m.topic);
    const session::Message* const old = entry ? entry->message.get() : nullptr;
    const size_t size = m.topic.size() + m.payload.size() + m.properties.size();
    if (old && size <= old->bytes()) return true;
    const auto it = users_.find(**m.quota);
    const bool known = it != users_.end();
    if (!old && known && it->second.messages >= user_messages_max_) return false;
    size_t bytes = known ? it->second.bytes : 0;
    if (old && old->quota && *old->quota == **m.quota) bytes -= old->bytes();
    if (bytes + size > user_bytes_max_) return false;
    if (!budgets_) return true;
    const session::UserBudgetPtr budget = known ? it->second.budget : budgets_->of(**m.quota);
    return budget->memory.fits(size + tree_bytes(m.topic)) && (!durable_ || budget->disk.fits(size));
  }

  /// An empty payload clears [MQTT-3.3.1-6, MQTT-3.3.1-7]. False: nothing has changed.
  bool set(session::Outgoing& message, RetainedVersion version, Instant now) {
    const session::MessageView& v = message.view();
    const bool clear = v.payload.empty();
    session::MessagePtr value = clear ? nullptr : session::without_records(message.share());  // copies the payload
    const std::lock_guard lock(mutex_);
    Entry* old = index_.find(v.topic);
    if (old && version < old->version) return false;
    const size_t freed = old && old->message ? old->message->bytes() : 0;
    const size_t size = clear ? 0 : v.topic.size() + v.payload.size() + v.properties.size();
    const session::MessagePtr before = old ? old->message : nullptr;
    const bool had = before != nullptr;
    if (!clear && ((!had && messages_ >= messages_max_) || bytes_ - freed + size > bytes_max_)) {
      counters_.dropped_retained_full.add();
      if (!had) return false;
      tombstone(v.topic, version, now);  // rather none than the old value
    } else if (clear) {
      tombstone(v.topic, version, now);
    } else {
      forget_expiry(old);
      changes_.add();
      Entry fresh{std::move(value), version, expiries_.end(), changes_};
      if (v.expiry) fresh.due = expiries_.emplace(v.received + std::chrono::seconds(*v.expiry), std::string(v.topic));
      index_.set(v.topic, std::move(fresh));
    }
    const session::MessagePtr& after = index_.find(v.topic)->message;
    const bool has = after != nullptr;
    charge(before, false);
    charge(after, true);
    messages_ = messages_ + (has ? 1 : 0) - (had ? 1 : 0);
    bytes_ += has ? size : 0;
    bytes_ -= freed;
    update_counter();
    return true;
  }

  /// Returns the retained message of a topic; null: none.
  session::MessagePtr find(ByteView topic) { return find_with_version(topic).first; }
  std::pair<session::MessagePtr, RetainedVersion> find_with_version(ByteView topic) {
    const std::lock_guard lock(mutex_);
    const Entry* e = index_.find(topic);
    if (!e) return {};
    return {e->message, e->version};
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
    Search(RetainedStore& store, std::string filter, uint64_t changes) : mutex_(store.mutex_), changes_(changes) {
      const std::lock_guard lock(mutex_);
      walk_.emplace(store.index_, std::move(filter));
    }
    ~Search() {
      const std::lock_guard lock(mutex_);
      walk_.reset();
    }
    /// Visits up to `nodes` nodes of the index and subtracts them. Returns whether the search has ended.
    template <class Visit>
    bool step(size_t& nodes, Instant now, Visit&& visit) {
      const std::lock_guard lock(mutex_);
      return walk_->step(nodes, [&](Entry& e) {
        if (e.message && e.change <= changes_ && !session::expired(e.message->view(), now)) visit(e.message);
      });
    }

   private:
    std::mutex& mutex_;
    std::optional<topics::TopicIndex<Entry>::Walk> walk_;  // the index has a list of its walks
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
      charge(e.message, false);
      tombstone(topic, e.version, now);
      messages_.subtract();
      bytes_ -= size;
      gone(topic);
    }
    update_counter();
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

 private:
  struct Usage {
    size_t messages = 0;
    size_t bytes = 0;
    size_t tree_bytes = 0;
    session::UserBudgetPtr budget;
    session::Charge memory, disk;
  };
  struct Tombstone {
    std::string topic;
    RetainedVersion version;
    Instant since;
  };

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
  /// Returns the memory that a topic can take in the index: a node for each level.
  static size_t tree_bytes(ByteView topic) {
    constexpr size_t kNodeBytes = 100;
    return kNodeBytes * (1 + static_cast<size_t>(std::ranges::count(topic, '/')));
  }
  /// Adds a message to its publisher's usage, or subtracts it.
  void charge(const session::MessagePtr& message, bool more) {
    if (!message || !message->quota) return;
    Usage& used = users_[*message->quota];
    const size_t tree = tree_bytes(message->topic);
    used.messages += more ? 1 : size_t{0} - 1;
    used.bytes += more ? message->bytes() : size_t{0} - message->bytes();
    used.tree_bytes += more ? tree : size_t{0} - tree;
    if (budgets_ && !used.budget) {
      used.budget = budgets_->of(*message->quota);
      used.memory.move_to(session::memory_of(used.budget));
      used.disk.move_to(session::disk_of(used.budget));
    }
    used.memory.set(used.bytes + used.tree_bytes);
    if (durable_) used.disk.set(used.bytes);
    if (used.messages == 0) users_.erase(*message->quota);
  }
  void update_counter() {
    removals_ = changes_ - messages_;
    if (shows_messages_) counters_.retained = messages_;
  }

  mutable std::mutex mutex_;
  size_t messages_max_;
  size_t bytes_max_;
  session::Counters& counters_;
  const bool shows_messages_;
  topics::TopicIndex<Entry> index_;
  std::deque<Tombstone> tombstones_;
  size_t tombstone_bytes_ = 0;
  Expiries expiries_;
  size_t bytes_ = 0;
  Counter messages_, changes_, removals_;  // are read without the mutex
  size_t user_messages_max_ = SIZE_MAX;
  size_t user_bytes_max_ = SIZE_MAX;
  std::unordered_map<std::string, Usage> users_;  // by quota name
  UserBudgets* budgets_ = nullptr;
  bool durable_ = false;
};

}  // namespace ph::broker

// Session: the MQTT state of one client id, which survives the client's connection: subscriptions, messages in flight,
// the mqueue, the state of QoS 2. A pure core: the caller passes `now` and an Output. One worker has the session at a
// time; it can move to another one (docs/sessions_move.md in service/broker).
//
// Outbound order: inflight_ (messages with packet ids, in the order of first sending), then mqueue_. A message moves
// from mqueue_ to inflight_ when it is sent, and leaves with the last acknowledgement. Messages are sent again only
// after a reconnect, in the original order [MQTT-4.4.0-1]. Bounds: limits.h, each with a counter.
//
// A durable session (keep()) reports its changes to the context's Keeper. While its client is offline, the whole queue
// is in the store only, messages in flight first. While a connected client is far behind, the end of its queue is. The
// queue is read back in pages, so memory does not grow with the backlog. Packet ids are computed from the sequences of
// the entries, so that they are the same after a restart without being written.
//
// The queue of a clean session is in memory up to a limit, and continues in the store from there (Overflow). A session
// never drops a message with QoS 1 or 2 for lack of disk space: the broker has decided that before PUBACK. Only a clean
// session that finds the disk full does, and its client is then disconnected.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/drop_book.h"
#include "base/limits.h"
#include "base/time.h"
#include "core/session/budget.h"
#include "core/session/counters.h"
#include "core/session/keeper.h"
#include "core/session/limits.h"
#include "core/session/message.h"
#include "core/session/owner.h"
#include "core/session/ring.h"
#include "core/session/shared_backlog.h"
#include "core/session/topic_aliases.h"

namespace ph::session {

using mqtt::ReasonCode;
using mqtt::Version;

struct SessionLimits : QueueLimits {
  size_t output_soft = limits::kMqttOutputBudget;  // unsent bytes above which QoS 0 is dropped and the rest queued
};

class CommandObserver;
class Session;

/// Limits and services that the sessions of a worker share.
struct SessionContext {
  SessionLimits limits;
  Counters counters;
  DropBook book{MessageHolder::sessions};  // of the entries with QoS 1 and 2
  Outgoing outgoing;                       // for messages that come out of queues
  Keeper* keeper = nullptr;                // null: nothing is durable
  Overflow* overflow = nullptr;            // null together with `keeper`
  /// Is asked before a message is queued, and before it is sent. `output` is null while the client is offline. Without
  /// the function, a session gets all messages of its subscriptions.
  std::function<bool(const Session& session, const Output* output, ByteView topic)> may_receive{};
  /// Is told of each message that the session of a gateway refuses because it has an `ungranted_sender`.
  std::function<void(const Message& message, ByteView client_id)> command_refused{};
  CommandObserver* commands = nullptr;  // may be null

  /// Tells `commands` of a drop if the message is a command. `message` may be null.
  void note_drop(const Session& session, const Message* message, DropReason why, bool was_sent = false) const;
  /// Returns the reason for a drop from a full queue of this length: a limit is the operator's choice only if it is
  /// set.
  SessionDrop queue_full(size_t queued, bool durable) const;
};

struct SessionRecord;

/// Wire value of "never expires" (section 3.1.2.11.2).
inline constexpr uint32_t kNeverExpires = 0xFFFFFFFF;

struct Subscription {
  uint8_t qos = 0;
  bool no_local = false;
  bool retain_as_published = false;
  uint32_t id = 0;  // 0: none
  // Used by the broker's routes only.
  uint32_t place = 0;      // node of the filter index,
  uint32_t slot = 0;       // and position there
  bool exclusive = false;  // no other session may have this filter
  SharedKey shared;        // set while the session is a member of the group; place and slot are unused then
};

struct SessionWill {
  MessagePtr message;
  uint32_t delay = 0;  // seconds
};

/// Limits of the connection, from CONNECT.
struct Attachment {
  Version version = Version::v5;
  uint16_t receive_max = 65535;
  uint32_t packet_max = 0xFFFFFFFF;
  uint16_t topic_alias_max = 0;  // of aliases towards the client
  std::string mountpoint;        // prefix of every topic, which the client does not see
  bool reason_strings = true;    // acknowledgements may have one [MQTT-3.1.2-29]
};

class Session {  // Large class: one protocol state machine
 public:
  static constexpr Duration kSpareTime = 60s;  // longer than the back-off of common clients

  Session(std::string client_id, SessionContext& context) : context_(&context), client_id_(std::move(client_id)) {}

  const std::string& client_id() const { return client_id_; }
  /// The identity that may use the session; other clients with the same client id are refused.
  const Owner& owner() const { return owner_; }
  /// `address`: network of the client that uses the session now.
  void set_owner(Owner owner, std::string address = {}) {
    owner_ = std::move(owner);
    address_ = std::move(address);
  }
  const std::string& address() const { return address_; }
  /// The budget of the session's user, to which its messages are charged from now on.
  void set_budget(const UserBudgetPtr& budget) {
    disk_.move_to(disk_of(budget));
    memory_.move_to(memory_of(budget));
  }
  /// The broker's name for the session.
  std::string key() const { return session_key(owner_.mountpoint, client_id_); }
  /// Call after a move to another worker; with null before the session leaves.
  void set_context(SessionContext* context);

  // --- durability
  /// Makes the session durable: it reports its changes to the context's Keeper under this uid.
  void keep(uint64_t uid, uint16_t first_packet_id = 1);
  bool durable() const { return uid_ != 0 && !marks.overflowed; }
  /// Returns the name of its entries in the store; 0 if it never had any.
  uint64_t uid() const { return uid_; }
  SessionRecord record() const;
  uint64_t next_sequence() const { return next_sequence_; }
  /// Turns a new session into that of the record. Its queue stays in the store until it is needed.
  void restore(uint64_t uid, const SessionRecord& record, Instant now);
  /// Shared with the Keeper.
  struct {
    bool touched = false;
    bool waking = false;
    bool overflowed = false;  // it is a clean session, and uid() is from the Overflow
    bool evicted = false;     // it ends for lack of disk space, and takes no further message with QoS 1 or 2
    uint64_t touched_at = 0;  // next_sequence() when `touched` was set
    uint64_t empty_at = 0;  // next_sequence() of the last record, if that had no entries and is otherwise current; or 0
  } marks;

  // --- connection
  void attach(Output& output, const Attachment& attachment);
  /// Sends the messages that were in flight again, in order, then the queued ones. Call after CONNACK.
  void resume(Instant now);
  void detach(Instant now);
  bool attached() const { return output_ != nullptr; }
  /// Returns the version of the last connection. A stored session knows only whether that was version 5.
  Version version() const { return attachment_.version; }
  Instant detached_at() const { return detached_at_; }

  void set_expiry(uint32_t seconds) { expiry_ = seconds; }
  uint32_t expiry() const { return expiry_; }
  /// When an offline session ends; nullopt: never. One without an expiry has only its will, and ends when that is due.
  std::optional<Instant> ends_at() const;

  void set_will(std::optional<SessionWill> will) { will_ = std::move(will); }
  const std::optional<SessionWill>& will() const { return will_; }
  std::optional<SessionWill> take_will() { return std::exchange(will_, std::nullopt); }

  // --- subscriptions
  std::map<std::string, Subscription, std::less<>>& subscriptions() { return subscriptions_; }

  // --- to the client
  /// Sends or queues a message. `copy.qos` is the subscription's; the lower of it and the message's counts. `hold`:
  /// queue also QoS 0 when the output is over its budget (retained messages after SUBSCRIBE).
  void deliver(Outgoing& message, Copy copy, Instant now, bool hold = false);
  /// Continues sending. Call after something has made room.
  void pump(Instant now);
  void on_drained(Instant now);
  /// Acknowledgements of the client. An error is a protocol error.
  ReasonCode on_puback(uint16_t packet_id, ReasonCode reason, Instant now);
  ReasonCode on_pubrec(uint16_t packet_id, ReasonCode reason, Instant now);
  ReasonCode on_pubcomp(uint16_t packet_id, Instant now);
  /// Queues a PUBREL for a QoS 2 entry of another session of the same client. Requires durable().
  void release_foreign(const KeptEntry& foreign, Instant now);

  // --- from the client
  enum class Arrival {
    fresh,     // a new message: route it
    taking,    // a repetition while the first one is still being stored: one acknowledgement answers both
    received,  // a repetition of a QoS 2 message that was delivered: acknowledge only [MQTT-4.3.3-10]
  };
  Arrival arrival(uint16_t packet_id, uint8_t qos, bool dup) const;
  /// The message is being stored. taken() follows, possibly after the client has disconnected or reconnected.
  void taking(uint16_t packet_id, uint8_t qos);
  /// The message was delivered, or with `accepted` false refused, as if it had never come. Returns false if taking()
  /// was not called for it.
  bool taken(uint16_t packet_id, uint8_t qos, bool accepted);
  /// A QoS 2 message was delivered and awaits PUBREL.
  void received(uint16_t packet_id);
  /// Returns packet_identifier_not_found if no message with this id awaits PUBREL.
  ReasonCode on_pubrel(uint16_t packet_id);
  /// Returns the number of QoS 2 messages that await PUBREL.
  size_t awaiting_release() const { return awaiting_release_; }
  /// Returns their packet ids.
  std::vector<uint16_t> received_ids() const;
  /// Returns whether a message with at least this QoS is between taking() and taken().
  bool is_taking(uint8_t qos) const;

  // --- the end, and statistics
  /// Empties the session, and records its messages as dropped. Nullopt: another node has them.
  void end(std::optional<SessionDrop> why);
  /// Returns the number of entries with QoS 1 and 2, in flight or queued.
  size_t held() const { return inflight_.size() + queued() - mqueue_qos0_; }
  size_t queued() const { return mqueue_.size() + stored_.count; }
  size_t queued_bytes() const { return mqueue_bytes_ + stored_.bytes; }
  /// Returns the size of the messages that are in memory while the client is connected.
  size_t memory_bytes() const { return mqueue_bytes_ + flight_bytes_; }
  /// Returns whether the session can end without loss: it is offline and holds no message or state of one. May read the
  /// store.
  bool vacant() const;
  /// Returns whether more than this number of quarters of the queue is in use. For a clean session, that is its
  /// limit in memory, so that a burst slows its publisher down instead of going through the disk.
  bool fuller_than(size_t quarters) const;
  /// True when the queue is over half full; senders that can wait should pause.
  bool over_half_full() const { return fuller_than(2); }
  /// Raises the bounds of the queue by the factors kReserveMessages and kReserveBytes while publishers are being
  /// paused, for the messages that they have sent already.
  void set_reserve(bool on) { reserve_ = on; }
  /// Suspends the configured limits of a durable queue for a time, because the cluster has kept the client from its
  /// messages.
  void spare(Instant now, Duration time = kSpareTime) { spared_until_ = std::max(spared_until_, now + time); }
  /// Returns the rest of that time.
  Duration spared(Instant now) const { return std::max(spared_until_, now) - now; }
  /// Returns the number of queued messages that are in memory.
  size_t resident() const { return mqueue_.size(); }
  std::vector<KeptEntry> resident_entries() const;
  /// Returns the first `max` entries in flight, or of the queue, for operators. May read one page of the store.
  std::vector<KeptEntry> first_entries(bool in_flight, size_t max) const;
  size_t in_flight() const { return inflight_.size(); }

 private:
  friend class QueueSweep;
  friend class SharedBacklog;

  /// A message in flight or waiting. In inflight_ it has a packet id; `released` is PUBREL instead of PUBLISH, for
  /// QoS 2. `sequence` is its name in the store; 0: it is only in memory.
  struct Entry : KeptEntry {
    bool sent = false;        // at least once; in mqueue_: possibly, before a restart
    bool pubrel_due = false;  // PUBREL waits until `turn` is durable
    uint64_t turn = 0;        // of the entry's last change
  };
  /// The part of the queue that is in the store only. It follows after mqueue_.
  struct Stored {
    uint64_t first = 0;  // no entry of it has a lower sequence
    size_t count = 0;
    size_t bytes = 0;
    uint64_t turn = 0;    // of the last change
    uint64_t quiet = 0;   // it is not read before this turn is on disk, because removed entries may still be there
    uint64_t unsent = 0;  // no entry below it is one that was never sent; 0: not known
    bool unsure = false;  // after a restart: `count` is from the session's record, the store may have more or fewer
    bool empty() const { return count == 0 && !unsure; }
    /// Call for each entry that is taken from the store. One more than the record has promised corrects the opening.
    void take_one(DropBook& book) {
      if (count > 0)
        --count;
      else if (unsure)
        book.open(1);
    }
  };
  struct PacketIds {
    uint16_t last = 0;
    uint16_t unused = 0;  // at least so many ids after the last one are not in flight
  };
  struct Inbound {
    uint16_t packet_id = 0;
    uint8_t qos = 0;
    bool taking = false;
  };

  Keeper& keeper() const { return *context_->keeper; }
  bool may_send(uint64_t turn);
  Entry make_entry(Outgoing& message, const Copy& copy);
  void store_only(Entry entry);
  void spill();
  bool drop_stored();
  void close_stored();
  bool load_page();
  bool promote();
  void send_due_pubrels();
  bool congested();
  size_t window() const;
  /// `passing`: the message is sent at once, so the bounds of the queue do not apply.
  void enqueue(Outgoing& message, const Copy& copy, Instant now, bool passing = false);
  void drop(SessionDrop why, uint8_t qos, size_t count = 1) {
    context_->book.drop(context_->counters, why, {client_id_, count, qos > 0});
  }
  void drop_queued(size_t index, SessionDrop why);
  bool make_room(size_t bytes, uint8_t qos, Instant now);
  bool overflows(size_t bytes) const;
  void overflow(Entry entry);
  void move_on(Instant now);
  void charge();
  uint16_t next_packet_id();
  size_t find(uint16_t packet_id) const;  // index in inflight_, or its size
  void erase_inflight(size_t index, Instant now);
  void send_inflight(Entry& entry, Instant now);
  void send_pubrel(uint16_t packet_id, ReasonCode reason);
  /// `held_qos`: of the entry that is dropped then; 0 if the message has not entered the session.
  bool withheld(const Outgoing& message, uint8_t held_qos);
  bool fits(const Outgoing& message, const Copy& copy, Instant now);
  void write(Outgoing& message, const Copy& copy, Instant now);

  SessionContext* context_;
  std::string client_id_;
  Owner owner_;
  std::string address_;
  Output* output_ = nullptr;
  Attachment attachment_;
  std::unique_ptr<TopicAliases> aliases_;  // null: the client accepts none
  uint32_t expiry_ = 0;
  Instant detached_at_{};
  std::optional<SessionWill> will_;
  std::map<std::string, Subscription, std::less<>> subscriptions_;
  Ring<Entry> inflight_;
  size_t resent_ = 0;  // inflight_[0, resent_) were sent on this connection
  Ring<Entry> mqueue_;
  size_t mqueue_bytes_ = 0;
  size_t mqueue_qos0_ = 0;
  size_t flight_bytes_ = 0;  // of messages in flight, also of those in the store while the client is offline
  Charge disk_;
  Charge memory_;
  bool reserve_ = false;
  Instant spared_until_{};
  Stored stored_;
  SharedBacklog::State shared_;
  uint64_t uid_ = 0;
  uint64_t next_sequence_ = 1;
  size_t maybe_sent_ = 0;  // number of next entries in the store that may have been sent before a restart
  size_t pubrels_due_ = 0;
  std::vector<Inbound> inbound_;
  size_t awaiting_release_ = 0;
  PacketIds ids_;
};

}  // namespace ph::session

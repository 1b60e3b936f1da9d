// Context: the state that the objects of a shard share. Used on the hub's loop.
//
// All changes of one turn are one batch of the journal, and the journal gets that batch before any worker gets a
// message of the turn. A worker's change that builds on such a message is therefore never on disk without it.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <vector>

#include "core/cluster/route_table.h"
#include "service/broker/broker.h"
#include "service/broker/durable_sessions.h"
#include "service/broker/hub_link.h"
#include "service/cluster/memory_queue.h"
#include "service/cluster/records.h"
#include "service/cluster/shard_links.h"
#include "service/cluster/status.h"

namespace ph::cluster {

/// Tracks up to which position the changes of a queue are on disk.
class DurablePosition {
 public:
  /// Call with increasing positions: all changes up to `position` are in `turn` or earlier ones.
  void add(uint64_t turn, uint64_t position) {
    if (pending_.empty() || pending_.back().first < turn) pending_.emplace_back(turn, position);
    pending_.back().second = position;
  }
  uint64_t get(const broker::DurableSessions& journal) {
    for (; !pending_.empty() && journal.durable(pending_.front().first); pending_.pop_front())
      position_ = pending_.front().second;
    return position_;
  }

 private:
  std::deque<std::pair<uint64_t, uint64_t>> pending_;
  uint64_t position_ = 0;
};

/// Returns the element for a node number in its initial state. The list grows if necessary.
template <class List>
auto& reset_at(List& list, uint32_t node) {
  if (list.size() <= node) list.resize(node + 1);
  return list[node] = {};
}

/// Notes that the memory sessions of a node miss a message, for a report to that node. Null: on an unknown topic.
using NoteGap = std::function<void(const std::string& node, const session::Message* message)>;

struct ShardOptions {
  std::string name;  // at the start
  NodeId node_id;
  bool replicated = false;  // these three as in ShardStart
  bool managed = false;
  bool joins = false;
  Policy policy;
  Duration clock_shift{};     // as in ShardPlace
  BatchWriter write_locally;  // as in ShardStart, but on the hub's loop; null for a stand-in
  NoteGap note_gap;           // a stand-in has no connections to memory sessions, and uses those of its host
  std::string failed_node{};  // of a stand-in
};

/// The state of RouteLeases for one peer.
struct PeerLease {
  bool unsupported = false;  // by its release
  bool requested = false;    // the last request has not led to a lease yet
  Instant requested_at{};
  uint64_t requested_ms = 0;
  std::optional<uint64_t> needs_version;  // from the answer
  uint64_t answered_ms = 0;               // likewise, by the peer's clock
  uint64_t known_ms = 0;                  // by that clock: the table has each subscription with an earlier SUBACK
  Instant held_until{};
  Instant granted_until{};
  bool measured = false;             // PeerRecord::offsets, since the last start of either shard
  uint64_t free_bytes = UINT64_MAX;  // from the last answer
};

struct Peer {
  ShardPlace place;
  PeerState state = PeerState::down;
  bool connected = false;
  bool table_current = false;   // since it has connected, this node has had its whole table,
  bool retained_equal = false;  // and the same retained messages
  bool gives_way = false;       // it is absent and its spool is full, so new messages for it are dropped
  uint64_t restart_stamp = 0;   // when a new process of the peer last connected
  Instant leaving_until{};      // it gets no sessions that it has not claimed
  PeerRecord record;
  bool record_changed = false;  // the record is written with this turn
  PeerCounters counters;
  PeerLease lease;
  Instant rows_at{};                    // of its last Rows
  Instant awaited_until{};              // a CONNECT waits for one of its sessions
  std::shared_ptr<MemoryQueue> memory;  // of its node; null if either shard is a stand-in
  // Packets of send_when_durable(), with their turns. Rows may overtake the others.
  std::deque<std::pair<uint64_t, std::string>> delayed_rows, delayed;

  bool exists() const { return !place.name.empty(); }
  /// Returns whether the shard routes messages, now or when its node returns.
  bool routes() const { return exists() && !place.vacant(); }
  bool up() const { return connected && state == PeerState::up; }
};

struct Context {
  static constexpr size_t kDelayedMax = 32;  // above, periodic packets would only accumulate while the disk hangs

  Context(ShardOptions shard, broker::Broker& broker, broker::Journal& node_journal, port::Loop& hub_loop,
          broker::WorkerMail::Owner& owner, Hosts& hosts, Transport::Handler& handler);

  const std::string& name(uint32_t node) { return table.node(node).name; }
  /// Returns the next position or version. It increases over restarts, and begins at the wall clock or above, so that
  /// a node with a restored disk does not use a number again.
  uint64_t number() { return record.offset + durable.next(); }
  uint64_t stamp() { return shared.clock.next(loop.wall_now()); }

  /// Returns how far the clock in the records of a connected peer is ahead of this shard's.
  Duration clock_ahead(uint32_t node) const { return links.clock_offset(node) - options.clock_shift; }

  /// Returns the time for subscriptions and kept messages. It begins at the wall clock, but ignores its jumps, and
  /// never goes back (docs/subscriptions.md#clocks).
  uint64_t clock_ms() const { return static_cast<uint64_t>((loop.exact_now() - clock_zero_) / 1ms); }
  /// Returns the earliest clock_ms() of this shard at which that of `node` can have been `ms`.
  uint64_t earliest_ms(uint32_t node, uint64_t ms) const;

  /// Returns the row of a durable subscription with QoS 1 or 2; nullopt: the session has none with this filter.
  std::optional<peer::SubscriptionRow> durable_subscription(const SessionRow& session, ByteView filter);

  /// Returns whether both shards have all retained messages.
  bool shares_retained(uint32_t node) const { return !shared.stand_in && !peers[node].place.stand_in; }

  void send(uint32_t node, const peer::Metadata& packet) { links.send(node, Channel::metadata, pack(packet)); }
  /// Sends the packet when the turn is on disk, after earlier ones of its kind, if the connection still exists.
  void send_when_durable(uint32_t node, uint64_t turn, const peer::Metadata& packet);
  /// Returns the record of a peer for a change that is part of this turn.
  PeerRecord& change_record(uint32_t node);
  /// Call when this turn has created the record of a delivery for the worker.
  void note_delivery(uint32_t worker) {
    ++deliveries_;
    awaited_ |= uint64_t{1} << worker;
  }
  /// Sends the delayed packets that are due, and submits the batch of the turn.
  void end_turn();

  /// Reads the records of the hub and of its peers. Errors: broker.state_newer, and those of the store.
  Result<> load();
  /// Visits records, without the prefix of their keys. If `visit` returns false, the record counts as damaged.
  Result<> scan(ByteView prefix, const std::function<bool(ByteView key, ByteView value)>& visit);
  /// Returns true if there are any, or if the store fails.
  bool has_records(ByteView prefix);

  ShardOptions options;
  const broker::Broker& workers;
  broker::BrokerOptions broker_options;
  port::Loop& loop;
  broker::Journal& journal;
  broker::ClusterState& shared;
  const session::BudgetPool& disk;
  broker::WorkerMail mail;
  broker::DurableSessions durable;
  RouteTable table;
  std::deque<Peer> peers;                            // by node number; the first is not used
  std::map<std::string, PeerRecord> unused_records;  // of shards without a node number
  HubRecord record;
  HubCounters counters;
  DropBook book;          // of all queues to other nodes
  uint64_t turns = 0;     // number of calls of end_turn()
  uint64_t arrivals = 0;  // sessions and durable deliveries from peers
  bool draining = false;
  bool sheds_sessions = false;  // the disk has no room for them, and that of another node has
  ShardLinks links;

 private:
  Instant clock_zero_{};
  uint64_t submitted_changes_ = 0;
  uint64_t deliveries_ = 0;  // of note_delivery() in this turn,
  uint64_t awaited_ = 0;     // and the mask of their workers
};

}  // namespace ph::cluster

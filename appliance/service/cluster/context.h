// Context: the state that the objects of the hub share. Owned by the Hub and used on its loop.
//
// All changes of one turn are one batch of the journal, and the journal gets that batch before any worker gets a
// message of the turn. A worker's change that builds on such a message is therefore never on disk without it.
#pragma once

#include <deque>
#include <functional>
#include <vector>

#include "core/cluster/route_table.h"
#include "service/broker/broker.h"
#include "service/broker/durable_sessions.h"
#include "service/broker/hub_link.h"
#include "service/cluster/records.h"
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

struct Peer {
  PeerState state = PeerState::unknown;
  bool connected = false;
  bool table_current = false;   // since it has connected, this node has had its whole table,
  bool retained_equal = false;  // and the same retained messages
  PeerRecord record;
  bool record_changed = false;  // the record is written with this turn
  PeerCounters counters;
  std::deque<std::pair<uint64_t, std::string>> delayed;  // packets of send_when_durable(), with their turns

  bool up() const { return connected && state == PeerState::up; }
};

struct Context {
  Context(Options cluster, broker::Broker& broker, broker::Journal& node_journal, port::Loop& hub_loop,
          broker::WorkerMail::Owner& owner);

  const std::string& name(uint32_t node) { return table.node(node).name; }
  /// Returns the next position or version. It increases over restarts, and begins at the wall clock or above, so that
  /// a node with a restored disk does not use a number again.
  uint64_t number() { return record.offset + durable.next(); }
  uint64_t stamp() { return shared.clock.next(loop.wall_now()); }

  void send(uint32_t node, const peer::Metadata& packet) { transport->send(node, Channel::metadata, pack(packet)); }
  /// Sends the packet when the turn is on disk, after earlier packets of this function, if the connection still exists.
  void send_when_durable(uint32_t node, uint64_t turn, const peer::Metadata& packet);
  /// Returns the record of a peer for a change that is part of this turn.
  PeerRecord& change_record(uint32_t node);
  /// Sends the delayed packets that are due, and submits the batch of the turn.
  void end_turn();

  /// Reads the records of the hub and of its peers. Errors: broker.state_newer, and those of the store.
  Result<> load();
  /// Visits records, without the prefix of their keys. If `visit` returns false, the record counts as damaged.
  Result<> scan(ByteView prefix, const std::function<bool(ByteView key, ByteView value)>& visit);

  Options options;
  broker::BrokerOptions broker_options;
  port::Loop& loop;
  broker::Journal& journal;
  broker::ClusterState& shared;
  const session::BudgetPool& disk;
  broker::WorkerMail mail;
  broker::DurableSessions durable;
  RouteTable table;
  std::vector<Peer> peers;  // by node number; the first is not used
  HubRecord record;
  HubCounters counters;
  uint64_t turns = 0;  // number of calls of end_turn()
  std::unique_ptr<Transport> transport;

 private:
  uint64_t submitted_changes_ = 0;
};

}  // namespace ph::cluster

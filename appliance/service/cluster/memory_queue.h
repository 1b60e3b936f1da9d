// MemoryQueue: the messages with QoS 0 and 1 for the memory sessions and retained messages of one other node, and those
// from it (docs/routing.md). Used on the hub's loop.
//
// The queue connects nodes, not shards, and waits for no journal. Its messages therefore pass while a disk is full,
// while a replica is unreachable, and during a failover. Positions increase within a process, and the receiver ignores
// those that it has, so each record takes effect once over any number of connections.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>

#include "codec/peer/packets.h"
#include "service/broker/publish_completion.h"
#include "service/cluster/shard_links.h"
#include "service/cluster/status.h"

namespace ph::cluster {

class MemoryQueue {
 public:
  /// The parts that all queues of a node share.
  struct Shared {
    Hosts& hosts;
    port::Loop& loop;
    /// Requests a call of pump().
    std::function<void()> schedule;
    /// Passes an encoded Publish to the workers. Returns false if the record has to wait.
    std::function<bool(ByteView record, Duration clock_offset)> accept;
    uint64_t last_position = 0;
  };

  MemoryQueue(Shared& shared, std::string node) : shared_(shared), node_(std::move(node)) { follow_host(); }

  /// Returns false if the node has never connected, or has a version without this queue.
  bool usable() const { return (identity_.features & peer::kFeatureMemoryQueue) != 0; }
  bool up() const { return host_ != nullptr && host_->up(); }
  bool is_member() const { return host_ != nullptr; }
  bool empty() const { return entries_.empty(); }
  const PeerCounters& counters() const { return counters_; }

  /// Returns whether the queue takes a record with this QoS. If not, its `copies` count as dropped.
  bool admit(uint8_t qos, uint32_t copies);
  /// Appends a record. Holds `ack`, unless it is null, until the node has the record, at most for
  /// PeerQueue::kAckTimeout and while the node is up.
  void push(const peer::Publish& record, uint32_t copies, const broker::PublishCompletionPtr& ack);

  void on(peer::MemoryRecords records);
  void on(const peer::MemoryAck& ack);
  /// Sends, accepts and acknowledges records. Call at the end of each turn, and regularly.
  void pump();

 private:
  struct Entry {
    uint64_t position = 0;
    std::string bytes;
    uint32_t copies = 0;
    bool sent = false;  // on any connection
    size_t weight() const { return sizeof(Entry) + bytes.size(); }
    /// One large record must not make the queue drop the messages of other clients.
    size_t qos0_weight() const;
  };
  struct Waiter {
    uint64_t position = 0;
    Instant deadline;
    broker::PublishCompletionPtr ack;
  };

  void follow_host();
  void drop(bool also_sent);
  void send_window();
  void accept_waiting();
  void send(Channel channel, const peer::NodePacket& packet);

  Shared& shared_;
  const std::string node_;
  const Hosts::Host* host_ = nullptr;  // null: the node is no member
  uint64_t connection_ = 0;
  PeerIdentity identity_;
  PeerCounters counters_;

  std::deque<Entry> entries_;
  size_t window_ = 0;  // number of first entries that were sent on this connection
  size_t window_bytes_ = 0;
  size_t bytes_ = 0;
  size_t qos0_bytes_ = 0;  // sum of qos0_weight()
  std::deque<Waiter> waiters_;

  std::string waiting_;    // received records that were not accepted yet
  uint64_t received_ = 0;  // position
  bool acknowledges_ = false;
};

/// The queues of all other nodes.
class MemoryQueues {
 public:
  explicit MemoryQueues(MemoryQueue::Shared shared) : shared_(std::move(shared)) {}

  /// Returns the queue of a node. It exists while the node is a member, or while a caller holds it.
  std::shared_ptr<MemoryQueue> of(const std::string& node);
  void pump();
  /// Returns whether a node that is up has not acknowledged all records.
  bool busy() const;
  PeerCounters counters_of(const std::string& node) const;

 private:
  MemoryQueue::Shared shared_;
  std::map<std::string, std::shared_ptr<MemoryQueue>> queues_;
};

}  // namespace ph::cluster

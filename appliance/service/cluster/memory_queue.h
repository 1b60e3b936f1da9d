// MemoryQueue: the messages with QoS 0 and 1 for the memory sessions and retained messages of one other node, and those
// from it (docs/routing.md). Used on the hub's loop.
//
// The queue connects nodes, not shards, and waits for no journal. Its messages therefore pass while a disk is full,
// while a replica is unreachable, and during a failover. Positions increase within a process, and the receiver ignores
// those that it has, so each record takes effect once over any number of connections.
//
// The two nodes also report to each other which messages they have not sent (docs/gaps.md).
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>

#include "base/drop_book.h"
#include "codec/peer/packets.h"
#include "core/cluster/gaps.h"
#include "core/session/message.h"
#include "service/cluster/ack_waiters.h"
#include "service/cluster/shard_links.h"
#include "service/cluster/status.h"

namespace ph::cluster {

class MemoryQueue {
 public:
  /// The state of this node's shard towards the other node.
  struct ShardState {
    PeerSync sync = PeerSync::none;
    bool owes = false;  // see PeerQueue::owes_memory_sessions()
    bool waits = true;  // see Policy::waits_for_peers
  };
  /// The parts that all queues of a node share.
  struct Shared {
    Hosts& hosts;
    port::Loop& loop;
    DropBook& book;
    /// Requests a call of pump().
    std::function<void()> schedule;
    /// Passes an encoded Publish to the workers. Returns false if the record has to wait.
    std::function<bool(ByteView record, Duration clock_offset)> accept;
    std::function<ShardState(const MemoryQueue& queue)> shard_state;
    /// Disconnects the subscribers that may have missed messages of the node. The times are those of SubscriptionGap.
    std::function<void(const std::string& node, const peer::Missed& missed, Instant from, Instant until)> on_gap;
    uint64_t last_position = 0;
    bool stopping = false;
  };

  MemoryQueue(Shared& shared, std::string node) : shared_(shared), node_(std::move(node)) { follow_host(); }

  /// Returns false if the node has never connected.
  bool usable() const { return !identity_.id.is_zero(); }
  bool up() const { return host_ != nullptr && host_->up(); }
  bool is_member() const { return host_ != nullptr; }
  bool empty() const { return entries_.empty(); }
  size_t entries() const { return entries_.size(); }
  /// Returns the number of acknowledged messages in the queue.
  uint64_t held() const;
  const PeerCounters& counters() const { return counters_; }

  /// Returns whether the queue takes a record with this message. If not, its `copies` count as dropped.
  bool admit(const session::Message& message, uint32_t copies);
  /// Appends a record. Unless `ack` is null, it waits for the node as AckWaiters describes.
  void push(const peer::Publish& record, const session::Message& message, uint32_t copies,
            const broker::PublishCompletionPtr& ack);
  /// For the notes about messages that do not use this queue.
  GapSender& gaps() { return gaps_; }

  void on(peer::MemoryRecords records);
  void on(const peer::MemoryAck& ack);
  void on(const peer::GapReport& report);
  /// Sends, accepts and acknowledges records. Call at the end of each turn, and regularly.
  void pump();

 private:
  struct Entry {
    uint64_t position = 0;
    std::string bytes;
    std::string topic;  // empty with QoS 0
    Instant at;
    uint32_t copies = 0;
    uint8_t qos = 0;
    bool retained = false;
    bool sent = false;  // on any connection
    uint32_t in_book() const { return qos > 0 ? copies : 0; }
    size_t weight() const { return sizeof(Entry) + bytes.size() + topic.size(); }
    /// One large record must not make the queue drop the messages of other clients.
    size_t qos0_weight() const;
  };

  bool expects_peer();
  void follow_host();
  void follow_gaps(Instant now);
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
  AckWaiters waiters_;

  std::string waiting_;    // received records that were not accepted yet
  uint64_t received_ = 0;  // position
  bool acknowledges_ = false;

  GapSender gaps_;
  GapWatch watch_;
  bool was_up_ = false;
};

/// The queues of all other nodes.
class MemoryQueues {
 public:
  explicit MemoryQueues(MemoryQueue::Shared shared) : shared_(std::move(shared)) {}

  /// Returns the queue of a node. It exists while the node is a member, or while a caller holds it.
  std::shared_ptr<MemoryQueue> of(const std::string& node);
  void pump();
  /// Tells the other nodes that this process acknowledges no further message.
  void stop() { shared_.stopping = true; }
  /// After stop(), returns whether a node that is up has not confirmed all records and that news.
  bool busy() const;
  /// Both return the sum over all queues.
  size_t entries() const;
  uint64_t held() const;
  PeerCounters counters_of(const std::string& node) const;

 private:
  MemoryQueue::Shared shared_;
  std::map<std::string, std::shared_ptr<MemoryQueue>> queues_;
};

}  // namespace ph::cluster

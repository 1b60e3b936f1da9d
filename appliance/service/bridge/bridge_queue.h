// BridgeQueue: messages that a foreign broker sent to this node, on their way to the segment log from which an
// MqttTarget publishes them. Event plane's loop.
//
// A message is acknowledged to the broker when it is durable. While the disk is full or the log too long, messages wait
// here without an acknowledgement, so that the broker sends no more; QoS 0 messages are then dropped and counted.
//
// Store: u/mqtt/<name>/in/<u16 packet id, big-endian>: empty; a QoS 2 message that the broker has not released. It is
// written in the commit of the message.
// Limits: kLogBytesMax on disk; kWaitingBytesMax in memory, then the connection is not read.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/elapsed_clock.h"
#include "base/ids.h"
#include "base/metrics.h"
#include "base/retained_stamp.h"
#include "core/bridge/client.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/commit/committer.h"
#include "store/spool/segment_log.h"

namespace ph::relay {

struct BridgeQueueOptions {
  std::string name;  // of the upstream
  NodeId broker;     // origin of its messages (broker_id())
  struct Topic {
    std::string filter;  // at the broker
    std::string topic;   // template here
    std::string strip;   // prefix to remove before
  };
  std::vector<Topic> topics;  // the first match applies
  std::string site;
  std::function<bool()> room = [] { return true; };                      // on the disk
  std::function<uint64_t()> waiting_bytes = [] { return uint64_t{0}; };  // in the log
  /// See RetainedCopies::note_received().
  std::function<RetainedStamp(const std::string& topic)> stamp_of = [](const auto&) { return RetainedStamp(); };
  const ElapsedClock* clock = nullptr;
};

struct BridgeQueueStats {
  uint64_t stored = 0;
  uint64_t dropped = 0;
  uint64_t waiting = 0;

  using Self = BridgeQueueStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(stored, {"bridge_stored_total", "Messages of the broker that are on disk."}),
      PH_METRIC(dropped, {"bridge_dropped_total",
                          "QoS 0 messages of the broker that were dropped because the disk was "
                          "full, and messages without a subscription."}),
      PH_METRIC(waiting, {"bridge_waiting_messages", "Messages of the broker that are not on disk yet."}),
  };
};
static_assert(all_declared<BridgeQueueStats>());

/// Returns an origin for messages of the broker, which is the same in each run.
NodeId broker_id(const NodeId& self, const std::string& upstream);

class BridgeQueue {
 public:
  static constexpr uint64_t kLogBytesMax = 1ULL << 30;
  static constexpr size_t kWaitingBytesMax = 32 << 20;
  static constexpr Duration kRetryAfter = 1s;

  BridgeQueue(BridgeQueueOptions options, spool::SegmentLog& log, port::Loop& loop, port::KeyedStore& store,
              commit::Committer& committer);
  ~BridgeQueue();
  /// Returns the stored packet ids. Errors: of the store.
  Result<std::vector<uint16_t>> load();
  /// Sets the function that is called when a message is durable, or was dropped.
  void on_stored(std::function<void(const bridge::Received&)> stored) { stored_ = std::move(stored); }

  void store(bridge::Received message);
  /// Deletes one packet id, or all of them; then runs `done`.
  void release(uint16_t packet_id, port::Task done);
  void reset(port::Task done);
  /// Returns true if the connection must not be read now.
  bool full() const { return bytes_ > kWaitingBytesMax; }
  const BridgeQueueStats& stats() const { return stats_; }

 private:
  void write(bridge::Received message);
  void retry();
  std::string key(uint16_t packet_id) const;
  std::string encode(const bridge::Received& message, const std::string& topic);

  BridgeQueueOptions options_;
  spool::SegmentLog& log_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  std::function<void(const bridge::Received&)> stored_;
  StreamId ingress_;
  uint64_t next_number_ = 0;
  std::set<uint16_t> packet_ids_;  // that may be in the store
  uint64_t session_ = 0;           // number of calls of reset()
  std::deque<bridge::Received> held_;
  size_t bytes_ = 0;  // held, or being written
  std::unique_ptr<port::Timer> retry_;
  BridgeQueueStats stats_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay

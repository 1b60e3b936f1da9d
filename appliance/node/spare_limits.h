// SpareLimits: gives up spare copies, the oldest first, so that they never take space that anything else needs. They
// may use half of the bytes and inodes that their disk has free beyond twice its reserve, half of the agent's free
// places for files, and the part of `spool.size_max` that no queue uses (core/link/docs/far_owed.md). Owned by the
// EventPaths, on the event plane's loop.
//
// A copy whose relay is unreachable may be the last one. It is first sent to another address, unless the disk is about
// to refuse events.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "node/route_queues.h"
#include "service/agent/agent.h"

namespace ph::node {

class SpareLimits {
 public:
  struct Parts {
    const settings::Settings& settings;
    const Ports& ports;
    commit::DiskReserve& reserve;  // of the data directory
    RouteQueues& queues;
    agent::Agent* agent;  // null: there is none
    /// See relay::Upstream::may_free_spares(). Returns true for other targets.
    std::function<bool(const std::string& target)> may_free;
  };
  /// The parts must outlive this object.
  explicit SpareLimits(Parts parts);
  ~SpareLimits();

  /// Applies the limits in the next turn of the loop.
  void apply_soon();

 private:
  /// A log with spare copies.
  struct Log {
    spool::LogRetention* retention;
    std::vector<std::string> targets;
    uint64_t bytes() const { return retention->spare().spare_bytes; }
  };
  using Logs = std::vector<Log>;
  static void add_logs(const spool::ParkingSource& source, Logs& to);
  void apply();
  void apply_size_max(const RouteQueue& queue);
  uint64_t apply_disk(commit::DiskReserve& disk, Logs logs, agent::Agent* agent);
  static uint64_t free_largest(const Logs& logs, agent::Agent* agent, uint64_t bytes, uint64_t budget);
  bool may_free(const std::vector<std::string>& targets) const;

  const Parts parts_;
  std::vector<std::string> agent_targets_;
  std::unique_ptr<commit::DiskReserve> source_disk_;  // null: the source files are on the disk of the data directory
  std::vector<std::shared_ptr<void>> watches_;
  std::unique_ptr<port::Timer> timer_;
  uint64_t refused_ = 0;  // bytes, during the apply() that makes room for them
  bool soon_ = false;
  bool any_ = false;       // spare copies, at the last apply()
  uint64_t may_grow_ = 0;  // bytes that the logs may still add before the next apply()
};

}  // namespace ph::node

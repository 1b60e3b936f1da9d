// Stage: the running machines of a deployment, and the state that its producers, consumers and operator share.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "sim/client_history.h"
#include "sim/deployment_ledger.h"
#include "sim/deployment_plan.h"
#include "sim/node.h"

namespace ph::sim {

struct StageHost {
  std::unique_ptr<Node> node;
  bool exists = true;
  Instant down_until{};
  Instant running_since = kNever;  // without a request to stop
  Instant disk_since{};            // its latest accident
  Instant lived_until{};           // in the run that a resumed machine has forgotten
  Duration clock_offset{};
  Instant clock_set{};
  bool clock_went_back = false;  // after its first start
};

struct Stage {
  Stage(uint64_t seed, Deployment deployment, DeliveryLedger::Read read);

  /// Starts the node, unless it runs or has to stay down.
  void start(size_t host);
  /// Returns true if the disk of the host has this moment behind it, so that nothing may happen there.
  bool has_lived(size_t host) const { return world.now() < hosts[host].lived_until; }
  /// Enters a new event in the ledger, and returns its number.
  size_t produce(size_t host, InputKind input);
  /// Returns the time that the clock of a host shows, as a time of its files.
  int64_t file_time(size_t host) const;
  void move_file_clocks();
  /// Adds a line to the history that a failure prints.
  void note(const std::string& action);

  Deployment plan;
  World world;
  Fabric fabric{world};
  DeliveryLedger ledger;
  std::vector<StageHost> hosts;
  bool servers_deny = false;
  bool faults = true;
  std::string history;
};

/// Returns the regular files whose path begins with `prefix`.
std::vector<std::string> files_below(test::MemoryFiles& files, std::string_view prefix);
/// Returns their bytes, without those of compressed rotations. gzip stores a very short log as it is, so its lines
/// would seem to have survived a wipe in a file that a new agent does not read.
std::string bytes_below(test::MemoryFiles& files, std::string_view prefix);
/// Returns the bytes of all files of a node, with the appends that a power cut has left only in its store.
std::string stored_bytes(Node& node);
/// Durably deletes a directory with its content.
void remove_tree(test::MemoryFiles& files, const std::string& directory);

}  // namespace ph::sim

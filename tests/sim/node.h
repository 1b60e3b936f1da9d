// Node: a host with its disk, and a node of the product on it while its process runs: appliance/node, constructed from
// the text of a configuration. Only the ports are simulated.
//
//   kill       kill -9 of the process: files and store keep everything that was written
//   power_cut  the host: unsynced writes are lost or torn, unsynced names too, the store keeps a prefix of its batches
// Either may be armed to strike in the middle of the process's own n-th changing system call from now.
//
// At each end of a process, and at the end of a run, the test fails if a balance of base/drop_ledger.h has a
// difference.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/settings/parse.h"
#include "service/admin/status.h"
#include "service/agent/agent.h"
#include "service/broker/broker.h"
#include "service/cluster/status.h"
#include "service/link/intake.h"
#include "service/replica/status.h"
#include "sim/network.h"
#include "sim/world.h"
#include "support/memory_files.h"
#include "support/memory_store.h"

namespace ph::node {
class Assembly;
struct MachineFacts;
}  // namespace ph::node

namespace ph::sim {

enum class Crash : uint8_t { kill, power_cut };

/// Fault of a node's disk. It outlives the process.
enum class DiskFault : uint8_t {
  none,
  unreadable,  // files cannot be read
  broken,      // every call fails, those of the store as well
  gone,        // the file system is not mounted: nothing is there by name
  full,        // another program has used the reserve, too
};

struct NodeOptions {
  std::string name;    // host and node
  std::string config;  // TOML
  /// Sets values that the configuration refuses because they are too small for real use.
  std::function<void(settings::Settings&)> adjust;
  std::string version{level_name(kCurrentLevel)};  // that the node reports to its cluster
  uint64_t segment_bytes = 64 * 1024;
  double disk_stall_chance = 0.01;  // see Disk
  /// How long a dead process stays dead; nullopt: until start().
  std::function<std::optional<Duration>()> restart_after;
  /// Runs before the end of a process that has opened its assembly, while its counters exist.
  std::function<void()> before_crash;
  std::function<void(Crash)> on_crash;
  /// Returns whether a time server confirms the wall clock.
  std::function<bool()> clock_trusted = [] { return true; };
  /// Runs at each start, before the broker starts.
  std::function<void(node::Assembly&, Loop&)> on_open;
  size_t source_files_max = SIZE_MAX;
  /// Publishes the states of links, and the wills of sites that are cut off, as the daemon does.
  bool link_states = false;
};

class Node {
 public:
  Node(World& world, Fabric& fabric, NodeOptions options);
  ~Node();

  void start();
  void crash(Crash kind);
  /// Strikes at the n-th changing call to files or store from now, in the middle of it.
  void arm(Crash kind, uint64_t in_calls);
  /// Strikes at the n-th write to the store from now.
  void arm_store(Crash kind, uint64_t in_writes);
  void disarm();
  void fail_disk(DiskFault fault);
  /// The disk thread's calls return only after that time.
  void hang_disk(Duration how_long);
  /// SIGSTOP for a while.
  void freeze(Duration how_long);
  bool frozen() const;
  /// Strict: an operator forgets this receiver of an upstream. Not called back: if the process dies, it may not be so.
  void give_up(const std::string& address);
  /// Applies other settings to the running node: values that no check depends on, and a route that no event takes.
  void reload();
  /// Replaces the configuration, and reloads the node if it runs. A refusal is in `last_failure`.
  void reconfigure(const std::string& config, std::string queue_decisions = {});
  /// Returns whether the node runs, and has committed all that it has written.
  bool between_commits() const;
  /// An orderly end, then the process is gone.
  void stop();
  /// Replaces the store of a dead node by an empty one.
  void lose_store();
  /// Returns all records of the store, for restore_store().
  port::WriteBatch snapshot_store();
  /// Replaces the store of a dead node.
  void restore_store(const port::WriteBatch& snapshot);
  bool up() const { return running_ != nullptr; }

  const std::string& name() const { return options_.name; }
  const settings::Settings& settings() const { return settings_; }
  test::MemoryFiles& files() { return files_; }
  test::MemoryStore& store() { return store_; }
  NodeId id() const { return id_; }
  /// Something changed in a watched directory; notifications may be lost.
  void changed(const std::string& directory, const std::string& name);
  /// An MQTT client's QoS 1 publish. Not called back if the process dies first.
  void publish(std::string topic, std::string payload, std::function<void(Result<>)> done);
  void set_wall_offset(Duration offset);

  struct Row {
    std::string route;
    std::string target;
    port::TargetCounters counters;
  };
  /// One per route and target with a cursor. Requires up().
  std::vector<Row> rows() const;
  uint64_t maybe_duplicates() const;  // over all rows
  relay::IntakeCounters intake() const;
  session::Counters mqtt() const;
  cluster::Status cluster() const;
  replica::Status replication() const;
  /// Requires up().
  node::Assembly& assembly() const;
  std::map<std::string, relay::IntakeCounters> direct() const;
  agent::AgentStats agent() const;
  bool has_agent() const { return settings_.agent.has_value(); }
  /// Samples the routes, and returns the present alarms. Requires up().
  std::vector<admin::Alarm> alarms(const node::MachineFacts& facts);
  /// Requires up().
  admin::Status status() const;
  /// Nothing queued, unread or on its way. Requires up().
  bool idle() const;
  /// The same, except that the disk may be busy.
  bool drained() const;
  /// For messages of failed checks.
  std::string describe() const;

  uint64_t starts = 0;
  uint64_t failed_starts = 0;
  uint64_t reloads = 0;  // applied
  std::string last_failure;

 private:
  struct Running;
  class Watcher;
  Result<> open(Running& r);
  void apply_settings();
  void died(Crash kind);
  void check_balances() const;

  World& world_;
  Fabric& fabric_;
  NodeOptions options_;
  settings::Settings settings_;
  std::string queue_decisions_;
  test::MemoryFiles files_;
  test::MemoryStore store_;
  NodeId id_;
  uint64_t boot_ = 1;
  Duration wall_offset_{};
  Crash armed_ = Crash::kill;
  DiskFault disk_fault_ = DiskFault::none;
  std::optional<uint64_t> store_calls_left_;
  Watcher* watcher_ = nullptr;
  std::unique_ptr<Running> running_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::sim

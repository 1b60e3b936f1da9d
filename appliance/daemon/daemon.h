// Daemon: opens the loops, the store, the disk thread and the files of this process, and constructs the parts of a
// node (appliance/node) from them.
//
// Threads: the caller's thread runs the event plane's loop (agent, links, queues, status); one thread waits for the
// disk; the broker has a loop and a thread for each worker, and in a cluster for the hub.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "core/settings/settings.h"
#include "daemon/api.h"
#include "daemon/compaction.h"
#include "daemon/fleet.h"
#include "daemon/lazy_jobs.h"
#include "daemon/monitor.h"
#include "daemon/tls_contexts.h"
#include "host/notify.h"
#include "io/cluster_host.h"
#include "io/directory_lock.h"
#include "io/disk_queue.h"
#include "io/job_pool.h"
#include "io/kafka/client.h"
#include "io/level_store.h"
#include "io/loop.h"
#include "io/posix_files.h"
#include "io/shares.h"
#include "io/tls/crypto.h"
#include "io/tls/tls.h"
#include "node/assembly.h"
#include "node/ports.h"

namespace ph {

inline constexpr size_t kInputJobsMax = 1024;  // an input has one job in each lane

/// Returns the properties of this machine and process.
node::Machine this_machine(port::Files& files);

/// Returns the users, rules and keys of the configuration, with the content of the files that it names.
Result<node::AccessMaterial> read_access(const settings::Access& from);
/// Returns the pre-shared keys of a realm.
Result<std::shared_ptr<const security::PskKeys>> read_psk(const settings::Access& from, const std::string& realm);

/// Returns how many connections all listeners and the receiver may have at once.
uint64_t connections_max(const settings::Settings& settings);

// The order of the members is the order of their construction.
class Daemon {
 public:
  /// `queue_decisions`: content of queues.json beside the configuration (node/queue_decisions.h); empty: there is none.
  explicit Daemon(settings::Settings settings, std::string queue_decisions = {});
  ~Daemon();

  /// Opens stores, recovers and constructs. Errors name the place; nothing is left running after one.
  Result<> open();
  /// Answers at the API's socket. After open().
  Result<> open_api();
  /// Runs until stop(), then ends in order. Calls `ready` unless the start fails.
  void run(const std::function<void()>& ready);
  /// From any thread.
  void stop();
  /// On the loop: applies these settings, and reads the files again that they name. After an error nothing has changed;
  /// the event plane can still fail later (when_reloaded()). Keys that need a restart keep their values. Connections
  /// stay, except for those of clients that may no longer connect. Errors: tls.*, security.*, file.*, and those of
  /// Assembly::apply(). `queue_decisions` is as in the constructor.
  Result<> reload(settings::Settings fresh, std::string queue_decisions);
  /// On the loop: runs `done` when the latest reload is complete, also on the workers. That takes a while if it
  /// changes the paths of events. After an error these have their previous settings.
  void when_reloaded(std::move_only_function<void(const Result<>&)> done);
  io::IoLoop& loop() { return loop_; }
  // On the loop:
  node::Assembly& assembly() const { return *assembly_; }
  port::DiskQueue& disk() const { return *disk_; }
  Monitor& monitor() const { return *monitor_; }
  http::Router& api_routes() const { return api_->routes(); }
  /// Opens the MQTT listeners that the broker holds. If that fails, the node ends.
  void open_listeners();
  bool stopping() const { return stopping_; }
  /// The reason why run() ended at once, such as a port in use.
  const std::optional<Error>& failure() const { return failed_; }

 private:
  Result<> open_ports();
  /// Locks the directories of these settings that only one process may use.
  Result<> lock_directories(const settings::Settings& from);
  void unlock_unused();
  Result<> apply(const node::SettingsPtr& next, node::Material material, const TlsContexts& tls);
  void open_broker_ports();
  void run_workers();
  void watch_loops();
  /// Reads the files that the settings name, except for certificates.
  Result<node::Material> read_material(const settings::Settings& from, const TlsContexts& tls) const;
  /// Closes the connections of all loops that their TLS contexts would refuse now.
  void check_tls_peers();
  void shut_down();
  void warn_of_limits() const;

  node::SettingsPtr settings_;  // in use
  std::string queue_decisions_;
  io::IoLoop loop_;
  std::unique_ptr<io::IoDiskQueue> disk_;
  const std::shared_ptr<io::PosixFiles> files_ = std::make_shared<io::PosixFiles>();  // a hung call outlives the daemon
  std::unique_ptr<io::IoShares> shares_;
  io::KafkaClient kafka_{loop_};
  io::MbedCrypto crypto_;
  std::unique_ptr<port::ClusterHost> cluster_host_ = io::make_cluster_host(loop_);
  std::unique_ptr<io::LevelStore> store_;
  std::map<std::string, std::shared_ptr<void>> locks_;  // by directory
  std::optional<node::Ports> ports_;                    // from open() on
  std::optional<Error> failed_;
  bool stopping_ = false;
  std::shared_ptr<io::FleetTrust> fleet_trust_ =
      std::make_shared<io::FleetTrust>([this] { loop_.post([this] { check_tls_peers(); }); });
  TlsContexts tls_;
  std::vector<std::unique_ptr<io::IoLoop>> worker_loops_;  // in a cluster, the last one is that of the hub
  struct {
    std::unique_ptr<io::IoJobPool> hashes;
    std::array<LazyJobs, 2> input_lanes{LazyJobs(kInputJobsMax), LazyJobs(kInputJobsMax)};
  } jobs_;  // they answer to the loops, so they end before these do
  std::unique_ptr<StoreCompaction> compaction_;
  std::unique_ptr<node::Assembly> assembly_;
  std::vector<std::thread> worker_threads_;
  std::unique_ptr<Fleet> fleet_;
  std::unique_ptr<Monitor> monitor_;
  std::unique_ptr<Api> api_;
  std::unique_ptr<host::Watchdog> watchdog_;
};

}  // namespace ph

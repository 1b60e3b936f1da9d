// The node: opens the loops, the store, the disk thread and the files of this process, and constructs the parts of a
// node (appliance/node) from them.
//
// Threads: the caller's thread runs the event plane's loop (agent, links, queues, status); one thread waits for the
// disk; the broker has a loop and a thread for each worker, and in a cluster for the hub.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "core/settings/settings.h"
#include "daemon/compaction.h"
#include "daemon/dashboard.h"
#include "daemon/lag.h"
#include "daemon/probes.h"
#include "host/archive/records.h"
#include "host/notify.h"
#include "io/cluster_host.h"
#include "io/directory_lock.h"
#include "io/disk_queue.h"
#include "io/job_pool.h"
#include "io/level_store.h"
#include "io/loop.h"
#include "io/posix_files.h"
#include "io/tls/crypto.h"
#include "io/tls/tls.h"
#include "node/assembly.h"
#include "node/ports.h"
#include "service/admin/alarm_history.h"
#include "service/admin/cluster_api.h"
#include "service/admin/drain.h"
#include "service/admin/node_api.h"
#include "service/admin/rebalancer.h"
#include "service/admin/stall.h"
#include "service/admin/status.h"
#include "service/http/server.h"

namespace ph {

/// Returns the properties of this machine and process.
node::Machine this_machine(port::Files& files);

/// Connections that share a TLS context.
struct TlsUse {
  enum class By : uint8_t {
    links,
    listeners,
    authentication_server,
    authorization_server,
    api,
    upstream,
    etcd,
    key_set
  };
  By by = By::links;
  std::string name{};  // of the upstream or listener

  static TlsUse of(const settings::Listener& from) { return {By::listeners, from.name}; }
  auto operator<=>(const TlsUse&) const = default;
};
using TlsContexts = std::map<TlsUse, std::shared_ptr<port::TlsContext>>;
/// Reads the certificates and keys that the settings name. Errors: tls.*, security.*, file.*
Result<TlsContexts> read_tls(const settings::Settings& from);

/// Returns the users, rules and keys of the configuration, with the content of the files that it names.
Result<node::AccessMaterial> read_access(const settings::Access& from);
/// Returns the pre-shared keys of a realm.
Result<std::shared_ptr<const security::PskKeys>> read_psk(const settings::Access& from, const std::string& realm);

/// Returns how many connections all listeners and the receiver may have at once.
uint64_t connections_max(const settings::Settings& settings);

// Large class: the parts of the program. The order of the members is the order of their construction.
class Daemon {
 public:
  /// `queue_decisions`: content of queues.json beside the configuration (node/queue_decisions.h); empty: there is none.
  explicit Daemon(settings::Settings settings, std::string queue_decisions = {});
  ~Daemon();

  /// Opens stores, recovers and constructs. Errors name the place; nothing is left running after one.
  Result<> open();
  /// Answers at the API's socket. After open().
  Result<> open_api();
  /// Runs until stop(), then ends in order.
  void run();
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
  /// On the loop: counts a reload for the status. `error` is empty if the reload succeeded.
  void note_reload(std::string error) { reloads_ = {reloads_.reloads + 1, std::move(error)}; }
  io::IoLoop& loop() { return loop_; }
  // On the loop:
  node::Assembly& assembly() const { return *assembly_; }
  port::DiskQueue& disk() const { return *disk_; }
  http::Router& api_routes() { return api_routes_; }
  void set_config_alarms(std::function<void(std::vector<admin::Alarm>&)> add) { add_config_alarms_ = std::move(add); }
  /// Opens the MQTT listeners that the broker holds. If that fails, the node ends.
  void open_listeners();
  const admin::Alarms& alarms() const { return alarms_; }
  std::vector<admin::RouteRow> routes() const;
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
  void serve_clients_api();
  Result<std::unique_ptr<http::Server>> serve_api(const std::string& socket);
  /// Reads the files that the settings name, except for certificates.
  Result<node::Material> read_material(const settings::Settings& from, const TlsContexts& tls) const;
  void forget_receiver(const http::ExchangePtr& exchange);
  void add_network_routes();
  void add_node_api();
  void add_dashboard();
  Result<> add_cluster_api();
  Result<std::unique_ptr<http::Server>> serve_network_api(const settings::Api& api, const TlsContexts& tls);
  Result<> move_network_api(const settings::Api& from, const settings::Api& to, const TlsContexts& tls);
  void shut_down();
  void update_alarms();
  void watch_alarms();
  void watch_routes();
  void add_store_alarms(std::vector<admin::Alarm>& to) const;
  void add_spool_alarms(std::vector<admin::Alarm>& to) const;
  void add_link_alarms(std::vector<admin::Alarm>& to) const;
  void add_broker_alarms(std::vector<admin::Alarm>& to) const;
  void add_route_alarms(std::vector<admin::Alarm>& to) const;
  std::string cause_of_stall(const std::string& target) const;
  void add_descriptor_alarm(std::vector<admin::Alarm>& to);
  void add_machine_alarms(std::vector<admin::Alarm>& to) const;
  void publish_alarm(const admin::Alarm& alarm) const;
  void warn_of_limits() const;
  admin::Status status();
  void fill_routes(admin::Status& s) const;
  void fill_upstreams(admin::Status& s) const;
  void fill_spools(admin::Status& s) const;
  void fill_services(admin::Status& s) const;
  void fill_machine(admin::Status& s) const;
  void fill_receiver(const node::Receiver& receiver, admin::Numbers& to) const;

  node::SettingsPtr settings_;  // in use
  std::string queue_decisions_;
  io::IoLoop loop_;
  std::unique_ptr<io::IoDiskQueue> disk_;
  io::PosixFiles files_;
  io::MbedCrypto crypto_;
  std::unique_ptr<port::ClusterHost> cluster_host_ = io::make_cluster_host(loop_);
  std::unique_ptr<io::LevelStore> store_;
  std::map<std::string, std::unique_ptr<io::DirectoryLock>> locks_;  // by directory
  std::optional<node::Ports> ports_;                                 // from open() on
  Instant started_{};
  std::optional<Error> failed_;
  bool stopping_ = false;
  admin::Reloads reloads_;
  std::function<void(std::vector<admin::Alarm>&)> add_config_alarms_;
  std::string failed_update_;  // version; empty: there is none
  admin::Alarms alarms_;
  admin::ClusterAlarms cluster_alarms_;
  std::unique_ptr<admin::AlarmHistory> alarm_history_;
  LoopLag worker_lag_;
  std::unique_ptr<port::Timer> alarm_timer_;
  std::unique_ptr<port::Timer> route_timer_;
  struct RouteWatch {
    admin::Drain drain;
    admin::Stall stall;
  };
  std::map<std::pair<std::string, std::string>, RouteWatch> watches_;  // by route and target
  uint64_t accept_pauses_seen_ = 0;
  Instant accept_paused_at_{};
  TlsContexts tls_;
  std::vector<std::unique_ptr<io::IoLoop>> worker_loops_;  // in a cluster, the last one is that of the hub
  std::unique_ptr<io::IoJobPool> jobs_;                    // answers to the loops: it ends before they do
  std::unique_ptr<StoreCompaction> compaction_;
  std::unique_ptr<node::Assembly> assembly_;
  std::vector<std::thread> worker_threads_;
  std::unique_ptr<Dashboard> dashboard_;
  std::unique_ptr<Probes> probes_;
  std::unique_ptr<host::BackupApi> backup_;
  std::unique_ptr<admin::NodeApi> node_api_;
  http::Router api_routes_;
  std::unique_ptr<admin::ApiForwarder> forwarder_;
  std::unique_ptr<admin::ClusterApi> cluster_api_;
  std::unique_ptr<admin::Rebalancer> rebalancer_;  // null: the node is in no cluster
  std::unique_ptr<http::Server> api_;              // Unix socket
  std::unique_ptr<http::Server> network_api_;      // null: `api.bind` is not set
  std::unique_ptr<host::Watchdog> watchdog_;
};

}  // namespace ph

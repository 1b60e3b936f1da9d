// AlarmRules: decides which alarms a node has. The facts of the machine are arguments, so the simulator runs the same
// rules as the program. Each code has a row in service/admin/alarm_kinds.cc. Event plane's loop.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/assembly.h"
#include "node/route_watch.h"
#include "service/admin/alarms.h"
#include "service/admin/cluster_view.h"
#include "service/admin/rebalancer.h"
#include "store/commit/disk_forecast.h"

namespace ph::node {

/// The state of the process and its machine that the ports do not show.
struct MachineFacts {
  /// A certificate or revocation list that has expired, or expires soon.
  struct Expiring {
    std::string file;
    WallTime at;
    bool revocation_list = false;
  };
  std::vector<Expiring> expiring;
  relay::Conditions store_findings;
  std::optional<Error> store_trouble;                  // of the latest write
  ErrorCode store_full = port::file_errors::no_space;  // the store's code for a full disk
  uint64_t accept_pauses = 0;                          // of all loops, since the start
  size_t descriptor_limit = 0;
  std::string reload_error;  // empty: the latest reload succeeded
  std::vector<admin::Alarm> of_configuration;
  const admin::Rebalancer* rebalancer = nullptr;  // null: the node is in no cluster
  /// Other systems have their own administration of clock, disk and versions.
  struct Appliance {
    bool clock_synchronized = true;
    bool data_encrypted = true;
    std::string failed_update;                         // version; empty: there is none
    std::map<std::string, std::string> uplink_faults;  // by interface
    bool clock_set = false;                            // by hand, since the boot
  };
  std::optional<Appliance> appliance;
};

class AlarmRules {
 public:
  /// `started`: when the process began to open the node.
  AlarmRules(const Assembly& assembly, const Ports& ports, const RouteWatch& routes, Instant started)
      : assembly_(assembly),
        loop_(ports.loop),
        files_(ports.any_files()),
        shares_(ports.shares),
        routes_(routes),
        started_(started) {}

  /// Returns all present conditions, for admin::Alarms::update(). Returns nullopt while a reload replaces the paths of
  /// events, which is no reason to raise or end an alarm.
  std::optional<std::vector<admin::Alarm>> check(const MachineFacts& facts);
  /// Returns them during a reload, too.
  std::vector<admin::Alarm> conditions(const MachineFacts& facts);

 private:
  void add_store_alarms(const MachineFacts& facts, std::vector<admin::Alarm>& to) const;
  void add_disk_forecasts(std::vector<admin::Alarm>& to);
  void add_spool_alarms(std::vector<admin::Alarm>& to) const;
  void add_protocol_alarms(std::vector<admin::Alarm>& to) const;
  void add_route_alarms(std::vector<admin::Alarm>& to) const;
  void add_broker_alarms(const MachineFacts& facts, std::vector<admin::Alarm>& to) const;
  void add_descriptor_alarm(const MachineFacts& facts, std::vector<admin::Alarm>& to);
  void add_command_alarm(std::vector<admin::Alarm>& to);
  void add_machine_alarms(const MachineFacts& facts, std::vector<admin::Alarm>& to) const;

  const Assembly& assembly_;
  port::Loop& loop_;
  port::Files& files_;
  port::Shares* const shares_;
  const RouteWatch& routes_;
  const Instant started_;
  admin::ClusterAlarms cluster_alarms_;
  std::map<uint64_t, commit::DiskForecast> block_forecasts_, inode_forecasts_;  // by device
  uint64_t accept_pauses_seen_ = 0;
  Instant accept_paused_at_{};
  uint64_t commands_denied_seen_ = 0;
  Instant command_denied_at_{};
};

}  // namespace ph::node

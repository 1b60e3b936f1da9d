// GatewayRecords: joins each row of the registry with the enrolment, the plans and the reported state of its gateway
// (core/fleet/record.h). The key of all of them is the name in the gateway's certificate. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "core/fleet/registry.h"
#include "service/fleet/revocations.h"

namespace ph::fleet {

class GatewayRecords {
 public:
  static constexpr size_t kRowsOfSweep = 500;  // bounds the time for which a sweep occupies the loop
  /// A gateway has this time to end a difference by itself, in addition to its heartbeat.
  static constexpr Duration kGrace = 2min;

  /// Appends further differences of a gateway, each kind at most once.
  using Check = std::function<void(const Row& row, std::vector<Difference>& to)>;

  GatewayRecords(Registry& registry, table::TableStore& tables, const Revocations& revocations, port::Loop& loop)
      : registry_(registry), tables_(tables), revocations_(revocations), loop_(loop) {}

  void add_check(Check check) { checks_.push_back(std::move(check)); }
  /// `test` tells if a name that has not enrolled can be that of a datacenter.
  void find_datacenters(std::function<bool(const std::string& name)> test) { may_be_datacenter_ = std::move(test); }
  void find_verdicts(std::function<std::optional<Verdict>(const NodeId& origin)> of) { verdict_of_ = std::move(of); }
  /// Renews the records of the next rows. Call it once a second.
  void sweep();
  /// Renews the record of a row of the registry.
  void renew(const Row& row);
  /// Call it with the result of Registry::forget().
  void forget(const std::vector<std::string>& names);

 private:
  void add_plans(const Row& row, GatewayRecord& record);

  Registry& registry_;
  table::TableStore& tables_;
  const Revocations& revocations_;
  port::Loop& loop_;
  std::vector<Check> checks_;
  std::function<bool(const std::string&)> may_be_datacenter_;
  std::function<std::optional<Verdict>(const NodeId&)> verdict_of_;
  std::map<std::string, uint64_t> templated_;  // by group: the last rollout in which a member had a template
  std::string next_;                           // name at which the next sweep begins
};

}  // namespace ph::fleet

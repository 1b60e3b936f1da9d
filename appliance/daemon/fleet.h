// Fleet: runs the registry of gateways: its sweep, its store, its exchange with the cluster, and its routes of the API.
// It publishes the states of links, and passes the requests of gateways to the node's manager or upstream. Event
// plane's loop.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "core/fleet/summary.h"
#include "daemon/fleet_desk.h"
#include "daemon/fleet_devices.h"
#include "daemon/fleet_member.h"
#include "daemon/fleet_takeover.h"
#include "daemon/lazy_jobs.h"
#include "node/assembly.h"
#include "service/admin/status.h"
#include "service/fleet/cluster_rows.h"
#include "service/fleet/member_requests.h"
#include "service/fleet/registry_store.h"
#include "service/http/router.h"
#include "service/link/link_states.h"

namespace ph {

class Fleet {
 public:
  /// Requires that the links have not started. The arguments outlive the result. Errors: of the store.
  static Result<std::unique_ptr<Fleet>> open(const node::Assembly& assembly, const node::Ports& ports,
                                             const TlsContexts& tls, io::FleetTrust& trust);

  /// Call it after each change of the settings.
  void configure();
  void add_routes(http::Router& router);
  void add_alarms(std::vector<admin::Alarm>& to) const;
  /// Both return nothing if the node has no link, no manager, and knows no gateway.
  std::optional<admin::Numbers> numbers() const;
  std::string gateway_metrics() const;
  /// Writes the last contacts, and ends the sweeps. Call it before the node ends.
  void stop();

 private:
  Fleet(const node::Assembly& assembly, const node::Ports& ports, const TlsContexts& tls, io::FleetTrust& trust);
  void serve(link::Ask ask, const link::OnAnswer& done);
  fleet::Now now() const { return {loop_.now(), loop_.wall_now()}; }
  bool in_use() const;
  bool manages() const { return parts_.takeover.succession().following().manages; }
  void use_revocations();
  void tick();
  void publish_states();

  const node::Assembly& assembly_;
  port::Loop& loop_;
  fleet::Registry& registry_;
  fleet::RegistryStore store_;
  std::unique_ptr<fleet::ClusterRows> cluster_rows_;  // null: the node is in no cluster
  std::unique_ptr<port::Timer> timer_;
  relay::RequestDesk& desk_;
  fleet::Revocations revocations_;
  fleet::RequestNumbers requests_;
  LazyJobs jobs_;
  FleetTakeover takeover_;
  const FleetParts parts_;
  FleetMember host_;
  fleet::KeptReceipts receipts_;
  FleetDesk manager_;
  fleet::Member member_;
  fleet::MemberRequests passed_on_;
  FleetDevices devices_;
  relay::LinkStates states_;
  std::shared_ptr<void> reloads_;  // handle of EventPlane::watch()
};

}  // namespace ph

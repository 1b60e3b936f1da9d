// Desk: the decisions of a node with [fleet.manager]. It answers the requests of gateways, and keeps their records. Its
// lists and alarms come from the tables, so each node of a cluster has them. It uses only ports, so the simulator runs
// it. Event plane's loop.
#pragma once

#include <functional>
#include <vector>

#include "core/settings/fleet_settings.h"
#include "service/admin/alarms.h"
#include "service/fleet/action_desk.h"
#include "service/fleet/enrolments.h"
#include "service/fleet/gateway_records.h"
#include "service/fleet/scheduler.h"
#include "service/fleet/update_files.h"
#include "service/http/router.h"

namespace ph::fleet {

class Desk {
 public:
  /// The referenced objects outlive the desk.
  struct Parts {
    table::TableStore& tables;
    Registry& registry;
    const port::Crypto& crypto;
    Jobs jobs;
    Enrolments& enrolments;
    Revocations& revocations;
    std::function<const settings::Fleet&()> settings;
    std::function<UpdateFiles()> update_files;
    /// Encrypts the keys of a plan's secrets for a certificate. It runs as a job.
    Result<std::string> (*reseal)(const settings::Fleet& own, const Plan& plan, ByteView certificate) = nullptr;
    std::function<std::vector<std::string>(const std::string& name)> granted_topics{};  // as in RolloutApi
  };
  explicit Desk(Parts parts);

  /// Call it once a second.
  void tick();
  /// Requires that `ask.origin` is a certified name, except in a request for a certificate.
  void serve(const link::Ask& ask, const link::OnAnswer& done);
  void add_routes(http::Router& router);
  void add_alarms(std::vector<admin::Alarm>& to) const;
  GatewayRecords& records() { return records_; }
  const ActionDesk& actions() const { return actions_; }

 private:
  void send_document_piece(const std::string& name, const PieceRequest& piece, const link::OnAnswer& done) const;
  void send_secrets(const Plan& plan, const link::OnAnswer& done) const;
  void send_update_piece(const PieceRequest& piece, const link::OnAnswer& done) const;

  const Parts parts_;
  Scheduler scheduler_;
  GatewayRecords records_;
  ActionDesk actions_{parts_.tables, parts_.jobs.loop};
  uint64_t ticks_ = 0;
};

}  // namespace ph::fleet

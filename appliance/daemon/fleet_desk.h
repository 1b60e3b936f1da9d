// FleetDesk: answers the requests of gateways on a node with [fleet.manager]. Its lists and alarms come from the
// tables, so each node of a cluster has them. Event plane's loop.
#pragma once

#include <vector>

#include "daemon/fleet_parts.h"
#include "service/admin/status.h"
#include "service/fleet/enrolments.h"
#include "service/fleet/scheduler.h"
#include "service/http/router.h"

namespace ph {

class FleetDesk {
 public:
  explicit FleetDesk(const FleetParts& parts);

  /// Reads the issuer of the settings in use.
  void configure();
  /// Call it once a second.
  void tick();
  void serve(const link::Ask& ask, const link::OnAnswer& done);
  void add_routes(http::Router& router);
  void add_alarms(std::vector<admin::Alarm>& to) const;
  uint64_t certificates_issued() const { return enrolments_.issued(); }

 private:
  link::Answer document_piece(const fleet::PieceRequest& piece) const;
  void send_update_piece(const fleet::PieceRequest& piece, const link::OnAnswer& done) const;

  const FleetParts parts_;
  table::TableStore& tables_;
  fleet::Enrolments enrolments_;
  fleet::Scheduler scheduler_;
  std::optional<WallTime> issuer_end_;
  uint64_t ticks_ = 0;
};

}  // namespace ph

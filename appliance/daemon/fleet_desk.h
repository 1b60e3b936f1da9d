// FleetDesk: gives the desk of a manager (service/fleet/desk.h) its issuer and authorities, which come from files.
// Event plane's loop.
#pragma once

#include <memory>
#include <vector>

#include "daemon/fleet_parts.h"
#include "service/admin/status.h"
#include "service/fleet/enrolments.h"
#include "service/http/router.h"

namespace ph {
namespace fleet {
class Desk;
}

class FleetDesk {
 public:
  explicit FleetDesk(const FleetParts& parts);
  ~FleetDesk();

  /// Reads the issuer of the settings in use.
  void configure();
  fleet::Desk& desk() const { return *desk_; }
  void add_routes(http::Router& router);
  void add_alarms(std::vector<admin::Alarm>& to) const;
  uint64_t certificates_issued() const { return enrolments_.issued(); }

 private:
  const FleetParts parts_;
  table::TableStore& tables_;
  fleet::Enrolments enrolments_;
  std::unique_ptr<fleet::Desk> desk_;
  std::optional<WallTime> issuer_end_;
};

}  // namespace ph

// FleetDevices: joins the manager's and the gateway's side of the devices (core/fleet/docs/devices.md) with the keys,
// the link and the broker of this process. Event plane's loop.
#pragma once

#include <functional>

#include "daemon/fleet_parts.h"
#include "service/fleet/device_desk.h"
#include "service/fleet/enrolments.h"
#include "service/fleet/member_devices.h"
#include "service/fleet/member_host.h"
#include "service/http/router.h"

namespace ph {

class FleetDevices {
 public:
  /// `options` returns [fleet], without [fleet.manager] unless the node acts as one.
  FleetDevices(const FleetParts& parts, fleet::MemberHost& host, const fleet::Enrolments& enrolments,
               const std::function<const settings::Fleet&()>& options);

  /// Call it after each change of the settings, and when the manager has changed.
  void configure();
  /// Call it once a second.
  void tick();
  fleet::DeviceDesk& desk() { return desk_; }
  std::string metrics() const;
  void add_routes(http::Router& router);

 private:
  const FleetParts parts_;
  const std::function<const settings::Fleet&()> options_;
  fleet::DeviceDesk desk_;
  fleet::MemberDevices member_;
};

}  // namespace ph

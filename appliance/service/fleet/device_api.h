// The routes of the API with which operators add, revoke and list the devices of gateways.
#pragma once

#include <functional>

#include "service/fleet/device_desk.h"
#include "service/http/router.h"

namespace ph::fleet {

inline constexpr const char* kDevicesPath = "/api/v5/fleet/devices";

/// The referenced objects outlive the router's requests.
struct DeviceApi {
  DeviceDesk& desk;
  const port::Crypto& crypto;
  std::function<std::vector<std::string>()> plan_keys;
  /// Returns true if this node or another one of its cluster manages the fleet.
  std::function<bool()> has_manager;
};
void add_device_routes(http::Router& router, const DeviceApi& api);

/// Returns the list as a table for a terminal. Errors: admin.malformed.
Result<std::string> device_list_text(std::string_view document);

}  // namespace ph::fleet

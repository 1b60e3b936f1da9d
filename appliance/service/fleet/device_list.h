// The devices as operators see them: the book of a manager, joined with the reports of the gateways. Event plane's
// loop.
#pragma once

#include <array>
#include <functional>
#include <string>

#include "service/fleet/device_desk.h"

namespace ph::fleet {

enum class DeviceState : uint8_t { online, offline, unknown, revoked };
inline constexpr std::array<std::string_view, 4> kDeviceStateNames = {"online", "offline", "unknown", "revoked"};

struct ListedDevice {
  ByteView gateway;
  ByteView name;
  ByteView credential;  // "certificate" or "password"; empty: the manager has no addition
  DeviceState state = DeviceState::unknown;
  uint64_t since = 0;  // 0: unknown
  ByteView reason;
  bool overdue = false;
  bool pending = false;  // the gateway has not confirmed the last change
  ByteView trouble;
};

/// Returns the gateways that match and may have devices, in the order of their names.
std::vector<std::string> gateways_with_devices(const DeviceDesk& desk, ByteView mask);
/// Visits the devices of a gateway in the order of their names. The texts are valid during the call.
void for_each_device(const DeviceDesk& desk, const std::string& gateway,
                     const std::function<void(const ListedDevice&)>& visit);
/// Returns the metric of the overdue devices as text for Prometheus.
std::string device_metrics(const DeviceDesk& desk);

}  // namespace ph::fleet

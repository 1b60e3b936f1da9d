// The devices of this gateway in its tables (core/fleet/docs/devices.md): the check of a manager's changes, and the
// users and bans that follow from them.
//
//   x/v/<gateway>/        OwnDevices, encoded as in records.h
//   x/v/<gateway>/<name>  OwnDevice
#pragma once

#include <functional>
#include <map>
#include <string>

#include "core/fleet/devices.h"
#include "core/security/policy.h"
#include "port/crypto.h"
#include "store/table/table_store.h"

namespace ph::fleet {

struct OwnDevices {
  DevicePosition position;
  std::string trouble;  // about the last refused addition
  std::string keys;     // DeviceTrust::keys at that time
  PH_FIELDS(position, trouble, keys)
  bool operator==(const OwnDevices&) const = default;
};

struct OwnDevice {
  uint64_t serial = 0;  // of the addition in effect; 0: none
  std::string id;
  DeviceRevocation revocation;
  PH_FIELDS(serial, id, revocation)
  bool operator==(const OwnDevice&) const = default;
};

std::string own_device_key(const std::string& gateway, ByteView name);

/// The functions run as jobs.
struct DeviceTrust {
  std::string gateway;
  std::string keys;  // changes with the keys that the functions use
  Verify verify;
  std::function<Result<std::string>(ByteView box)> open;
};

struct DeviceUpdates {
  struct One {
    OwnDevice device;
    security::User user;  // of its addition
  };
  std::map<std::string, One> all;  // by name
  std::string trouble;
};

/// Returns the revocations, and the additions that the operator has signed for this gateway. It is slow.
DeviceUpdates check_device_changes(const std::vector<DeviceChange>& changes, const DeviceTrust& trust,
                                   const port::Crypto& crypto);
/// Adds the rows of one update, at most four, to a transaction. It takes no addition that is revoked or outdated.
void put_device(const table::TableStore& tables, const std::string& gateway, const DeviceUpdates::One& update,
                WallTime now, table::Transaction& to);
/// Returns the removal of the devices of other gateways, which a copied disk has.
table::Transaction without_foreign_devices(const table::TableStore& tables, const std::string& gateway);

}  // namespace ph::fleet

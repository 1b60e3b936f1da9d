// The devices of a gateway (docs/devices.md): the operator's signed additions, revocations, and the requests that carry
// them. All have the encoding of codec/peer/fields.h. Times are Unix milliseconds. Pure.
//
//   kind           request         answer
//   kDevicesAsk    DevicesRequest  DevicesAnswer; the manager keeps the request open until it has a change
//   kPresenceAsk   DeviceReport    PresenceAnswer
#pragma once

#include <string>
#include <vector>

#include "base/time.h"
#include "core/fleet/plan.h"

namespace ph::fleet {

inline constexpr ErrorCode kBadDevices{"fleet.bad_devices"};
inline constexpr link::Ask::Kind kDevicesAsk{22}, kPresenceAsk{23}, kReturnedDevicesAsk{24};

inline constexpr size_t kGatewayDevicesMax = 20'000;  // names, including revoked ones; further ones are refused
inline constexpr size_t kFleetDevicesMax = 500'000;
inline constexpr size_t kDeviceIdBytes = 16;
inline constexpr size_t kDeviceTokenSize = 20;  // hexadecimal digits
inline constexpr Duration kDevicesWaitMax = 30min;

/// The *secret* of a device is a random token, followed by the hash of its password unless it has a certificate.
struct DeviceEntry {
  std::string name;
  std::string id;                // the beginning of the SHA-256 of the secret
  std::string token;             // empty: it has a password, and its secret is in the box
  uint32_t offline_seconds = 0;  // from which it is overdue; 0: never
  PH_FIELDS(name, id, token, offline_seconds)
};

struct DeviceBatch {
  static constexpr size_t kEntriesMax = 50;

  std::string gateway;
  uint64_t serial = 0;  // the time of signing
  std::string signer;   // fingerprint of the plan key
  std::vector<DeviceEntry> entries;
  PH_FIELDS(gateway, serial, signer, entries)
};

/// The content of a box: a secret for each entry.
struct DeviceSecrets {
  std::vector<std::string> all;
  PH_FIELDS(all)
};

/// The boxes need no signature, because the ids in the batch determine their content.
struct SignedDevices {
  static constexpr size_t kBoxMax = 20UL * 1024;

  std::string batch;
  std::string signature;  // of claim()
  PlanSeal for_gateway;
  std::vector<PlanSeal> for_managers;
  PH_FIELDS(batch, signature, for_gateway, for_managers)

  std::string claim() const { return "posthouse devices\n" + batch; }
};

/// The output of the operator's commands.
struct DeviceBundle {
  std::vector<SignedDevices> batches;
  bool replace = false;  // admits another credential for a name. It prevents accidents, and is not signed
  PH_FIELDS(batches, replace)
};

/// Returns a batch with valid names and sizes. With `verify`, it must have a valid signature.
Result<DeviceBatch> read_devices(const SignedDevices& from, const Verify& verify = nullptr);

/// All revocations of one name. It has no signature, and only grows.
struct DeviceRevocation {
  static constexpr size_t kEndedMax = 16;

  std::string name;
  uint64_t through = 0;            // ends the additions up to this serial, and all other logins; 0: none
  std::vector<std::string> ended;  // ids of the last revoked credentials, which stay void if they are signed again
  PH_FIELDS(name, through, ended)
  bool operator==(const DeviceRevocation&) const = default;

  bool is_valid() const;
  bool ends(uint64_t serial, const std::string& id) const;
  /// Adds a credential; only the serial if the id is empty.
  void add(uint64_t serial, const std::string& id);
  void merge(const DeviceRevocation& other);
};

/// The revocations of a former manager, which its successor may lack.
struct ReturnedDevices {
  static constexpr size_t kRevocationsMax = 8;  // they fit into a request

  std::string gateway;
  std::vector<DeviceRevocation> revocations;
  PH_FIELDS(gateway, revocations)
};

/// One entry of a gateway's log at the manager.
struct DeviceChange {
  uint64_t check = 0;           // random; tells the logs apart that a restore or a takeover has forked
  SignedDevices added;          // without a batch in a revocation
  std::vector<uint32_t> taken;  // the indexes of its entries that count
  std::vector<DeviceRevocation> revocations;
  PH_FIELDS(check, added, taken, revocations)
};

struct DevicePosition {
  uint64_t number = 0;  // of the last change; 0: none
  uint64_t check = 0;
  PH_FIELDS(number, check)
  bool operator==(const DevicePosition&) const = default;
};

struct DevicesRequest {
  DevicePosition position;
  uint64_t run = 0;       // as in DeviceReport
  uint64_t reported = 0;  // the last number that the manager has confirmed
  uint32_t wait_ms = 0;
  PH_FIELDS(position, run, reported, wait_ms)
};

struct DevicesAnswer {
  std::vector<DeviceChange> changes;
  DevicePosition position;  // behind them
  bool resend = false;      // the manager has lost reports or changes, so the gateway reports all devices
  uint32_t pause_ms = 0;    // before the next request
  PH_FIELDS(changes, position, resend, pause_ms)
};

struct DeviceStatus {
  static constexpr size_t kReasonMax = 40;

  DeviceRevocation revocation;  // it has the name, also if nothing is revoked
  uint64_t serial = 0;          // of the addition in effect; 0: none
  bool online = false;
  uint64_t seconds = 0;  // since then; an age, because the gateway's clock may be wrong
  std::string reason;    // why it has left; empty: it has not connected since the start of the gateway
  PH_FIELDS(revocation, serial, online, seconds, reason)
};

/// The devices that have changed since the report `previous`. The first reports of a run have all devices.
struct DeviceReport {
  static constexpr size_t kDevicesMax = 100;
  static constexpr size_t kTroubleMax = 200;

  uint64_t run = 0;  // random
  uint64_t number = 0;
  uint64_t previous = 0;  // 0: the manager has confirmed no report of this run
  std::string trouble;    // why the gateway has refused an addition
  std::vector<DeviceStatus> devices;
  PH_FIELDS(run, number, previous, trouble, devices)

  bool is_valid() const;
};

struct PresenceAnswer {
  bool resend = false;
  PH_FIELDS(resend)
};

}  // namespace ph::fleet

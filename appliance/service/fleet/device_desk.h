// DeviceDesk: the manager's side of the devices (core/fleet/docs/devices.md). It stores additions and revocations,
// sends them to their gateways, and takes the reports of these. All state but the open requests is in the tables, so
// any manager of a cluster can take each step. Event plane's loop.
//
// Bounds: one open request for each gateway, and kRelayedMax through one relay, whose further gateways poll.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "core/fleet/registry.h"
#include "service/fleet/device_book.h"
#include "service/fleet/jobs.h"

namespace ph::fleet {

/// The outcome of a DeviceBundle. The names are GATEWAY/DEVICE.
struct AddedDevices {
  static constexpr size_t kNamesMax = 100;

  uint64_t added = 0;
  uint64_t unchanged = 0;
  uint64_t revoked = 0;      // they stay so
  uint64_t conflicting = 0;  // the manager keeps their other credential
  std::vector<std::string> revoked_names, conflicting_names;
};

class DeviceDesk {
 public:
  static constexpr size_t kRelayedMax = 2048;  // half of the open requests of a relay

  /// The referenced objects outlive the desk.
  struct Parts {
    table::TableStore& tables;
    const Registry& registry;
    Jobs jobs;
    std::function<bool()> manages;
    std::function<bool(const std::string& gateway)> is_revoked;
    /// Returns a job that encrypts the secrets of Plan::for_managers for a certificate.
    using Reseal = std::function<Result<std::string>(const Plan& plan, ByteView certificate)>;
    std::function<Reseal()> resealer = nullptr;
  };
  explicit DeviceDesk(Parts parts);

  // --- operators

  /// Requires that read_devices() accepts each batch. After an error, the earlier batches are stored. Errors: access.*,
  /// table.*
  void add(DeviceBundle bundle, std::function<void(const Result<AddedDevices>&)> done);
  /// Revokes the name at each gateway, and returns for how many that is a change.
  void revoke(std::vector<std::string> gateways, const std::string& name,
              std::function<void(const Result<uint64_t>&)> done);

  /// Serves kReturnedDevicesAsk, whose sender the caller has checked.
  void take_returned(const link::Ask& ask, const link::OnAnswer& done);

  // --- gateways

  /// Returns false, and does not call `done`, for a request of another kind.
  bool serve(const link::Ask& ask, const link::OnAnswer& done);
  /// Call it once a second.
  void tick();

  const DeviceBook& book() const { return book_; }
  const Parts& parts() const { return parts_; }
  uint64_t now() const { return static_cast<uint64_t>(to_unix_ms(parts_.jobs.loop.wall_now())); }

 private:
  struct Waiting {
    DevicesRequest request;
    link::OnAnswer done;
    Instant until;
    std::string relay;
  };
  struct Adding;
  struct Revoking;

  void add_rest(const std::shared_ptr<Adding>& adding);
  Result<table::Transaction> admit(const SignedDevices& from, bool replace, AddedDevices& sum) const;
  bool is_sealed_alike(const BookedDevice& device, const SignedDevices& from, const DeviceBatch& batch) const;
  void revoke_rest(const std::shared_ptr<Revoking>& revoking);
  Result<table::Transaction> revocation_of(const std::string& gateway, const std::string& name) const;

  void wait(const link::Ask& ask, const DevicesRequest& request, const link::OnAnswer& done);
  std::optional<Waiting> stop_waiting(const std::string& gateway);
  bool lacks_reports(const std::string& gateway, uint64_t run, uint64_t reported) const;
  void answer(const std::string& gateway, const DevicesRequest& request, const link::OnAnswer& done) const;
  void take_report(const std::string& gateway, DeviceReport report, const link::OnAnswer& done);
  Result<table::Transaction> rows_of(const std::string& gateway, const DeviceReport& report) const;

  const Parts parts_;
  DeviceBook book_;
  std::map<std::string, Waiting> waiting_;  // by gateway
  std::map<std::string, size_t> relayed_;   // their number by relay
};

}  // namespace ph::fleet

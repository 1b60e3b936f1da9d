// DeviceBook: the index of the devices in the tables of a manager (core/fleet/docs/devices.md). Event plane's loop.
//
//   x/f/v/<gateway>/<number>        DeviceChange, encoded as in records.h; the number has 20 digits
//   fleet-devices/<gateway>/        ReportMark
//   fleet-devices/<gateway>/<name>  SeenDevice
//
// The last two lack table::kRecordPrefix: a gateway sends them again to a manager that lacks them.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "core/fleet/devices.h"
#include "store/table/table_store.h"

namespace ph::fleet {

struct ReportMark {
  uint64_t run = 0;
  uint64_t number = 0;
  std::string trouble;
  PH_FIELDS(run, number, trouble)
};

struct SeenDevice {
  uint64_t run = 0;  // the row is outdated unless the ReportMark has the same
  uint64_t serial = 0;
  uint64_t revoked = 0;  // DeviceRevocation::through
  bool online = false;
  uint64_t since = 0;
  std::string reason;
  PH_FIELDS(run, serial, revoked, online, since, reason)
};

struct BookedDevice {
  uint64_t added_in = 0;  // the numbers of its last changes; 0: none
  uint64_t revoked_in = 0;
  uint64_t serial = 0;
  std::string id;
  bool certificate = false;
  uint32_t offline_seconds = 0;
  DeviceRevocation revocation;

  bool is_valid() const { return !revocation.ends(serial, id); }
};

std::string seen_device_key(const std::string& gateway, ByteView name);
/// Returns nothing unless the key is that of a stored change.
std::vector<ReturnedDevices> revocations_in_row(const table::TableStore& tables, const std::string& key);

class DeviceBook {
 public:
  /// So many changes stay although later ones have replaced them. A gateway whose position is gone reads the whole log.
  static constexpr size_t kChangesKept = 16;

  struct Log {
    struct Slot {
      uint64_t check = 0;
      size_t uses = 0;  // by `devices`
    };
    std::map<std::string, BookedDevice, std::less<>> devices;
    std::map<uint64_t, Slot> changes;

    DevicePosition end() const;
  };
  using Logs = std::map<std::string, Log, std::less<>>;

  /// `changed` gets the name of a gateway whose log has changed.
  DeviceBook(table::TableStore& tables, std::function<void(const std::string&)> changed);

  const Logs& logs() const { return logs_; }
  /// Returns an empty log for an unknown gateway.
  const Log& log(ByteView gateway) const;
  /// Returns a device without changes for an unknown name.
  BookedDevice device(ByteView gateway, const std::string& name) const;
  std::optional<DeviceChange> change(const std::string& gateway, uint64_t number) const;
  /// Returns true if the gateway can have so many further names.
  bool has_room(ByteView gateway, size_t names) const;

  /// Adds the next change of the gateway to a transaction, and deletes a few replaced ones.
  void append(const std::string& gateway, const DeviceChange& change, table::Transaction& to) const;
  /// Returns the first changes behind the position, without the parts that later ones replace.
  DevicesAnswer changes_after(const std::string& gateway, DevicePosition position) const;

 private:
  void read(const std::string& gateway, uint64_t number);
  void read_again(const std::string& gateway);
  void follow(const table::Keys& keys);

  table::TableStore& tables_;
  const std::function<void(const std::string&)> changed_;
  Logs logs_;
  size_t devices_ = 0;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::fleet

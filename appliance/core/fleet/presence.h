// Presence: which devices are connected to this gateway, and when the manager has to learn of it (docs/devices.md).
// Pure.
//
// A change waits for the end of the present *slot*. The slot of a device doubles with each report after the first few,
// and halves again while the device is quiet. All slots are aligned, so flapping devices share their reports.
//
// Bound: an entry for each device, and for each other user while it is connected.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "core/fleet/devices.h"

namespace ph::fleet {

class Presence {
 public:
  static constexpr int kFreeReports = 4;
  static constexpr int kDoublingsMax = 6;

  explicit Presence(Instant start) : start_(start) {}

  /// Sets the shortest slot.
  void set_slot(Duration slot) { slot_ = slot; }
  void connected(const std::string& user, bool is_device, Instant now);
  void disconnected(const std::string& user, bool is_device, std::string reason, Instant now);
  /// Notes a new device, which is offline from now on.
  void added(const std::string& device, Instant now);
  /// Makes the device due at once.
  void hurry(const std::string& device) { due_[device] = Instant::min(); }

  /// Returns at most `max` devices that are due.
  std::vector<std::string> due(Instant now, size_t max) const;
  /// Fills in the presence of a due device, which is then no longer due.
  void report(DeviceStatus& status, Instant now);

 private:
  struct Seen {
    size_t connections = 0;
    Instant since{};
    std::string reason{};
    int reports = 0;  // recent ones
    Instant reported{};
  };
  void changed(const std::string& device, Seen& seen, Instant now);

  const Instant start_;
  Duration slot_ = 5s;
  std::map<std::string, Seen> seen_;
  std::map<std::string, Instant> due_;
};

}  // namespace ph::fleet

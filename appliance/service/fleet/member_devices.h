// MemberDevices: the gateway's side of the devices (core/fleet/docs/devices.md). It keeps a request for changes open at
// the manager, stores them, and reports the state of each device. Event plane's loop.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "core/fleet/presence.h"
#include "service/fleet/device_rows.h"
#include "service/fleet/jobs.h"

namespace ph::fleet {

class MemberDevices {
 public:
  struct Options {
    DeviceTrust trust;
    bool enabled = false;  // it has a manager, and fleet.allow has "config"
    Duration poll = 1min;  // settings::idle_poll()
    bool metered = false;
  };
  /// Sends a request to the manager. The callback runs once, and never inside the call.
  using Ask = std::function<void(link::Ask, link::OnAnswer)>;

  /// The referenced objects outlive this one.
  MemberDevices(table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs, Ask ask);

  /// Call it at the start, after each change of the settings, and when the manager has changed.
  void configure(Options options);
  /// Call it once a second.
  void tick();
  /// Notes that a user of the broker has connected, or with a reason that it has left.
  void visited(const std::string& user, std::string reason);

 private:
  /// The state of one kind of request.
  struct Turn {
    bool busy = false;
    Instant due{};
    std::optional<Instant> failing{};  // since then
  };
  struct Storing;

  const std::string& name() const { return options_.trust.gateway; }
  OwnDevices stored() const;
  void forget_foreign();
  void pause_after_failure(Turn& turn, bool refused);

  void ask_changes();
  void take_changes(const link::Answer& answer, const DevicesRequest& request);
  void drop_known(DeviceChange& change) const;
  void store(const std::shared_ptr<Storing>& storing);
  table::Transaction next_part(Storing& storing) const;

  void begin_run();
  void report();

  table::TableStore& tables_;
  const port::Crypto& crypto_;
  const Jobs jobs_;
  const Ask ask_;
  Options options_;
  Presence presence_;
  std::shared_ptr<void> open_;  // guards the answer to the open request for changes
  Turn changes_, reports_;
  bool foreign_ = true;  // the tables may have devices of another gateway
  bool writing_ = false;

  uint64_t run_ = 0;
  uint64_t sent_ = 0, confirmed_ = 0;  // numbers of reports
  bool news_ = false;                  // a report is due even without a device
};

}  // namespace ph::fleet

// FleetAgent: `posthouse fleet agent`. Asks the manager for the plan of this gateway, verifies it, and carries it out
// (core/fleet/docs/rollouts.md). It runs as root without a network, and survives the restarts of the node.
//
// The file revisions/plan beside posthouse.toml is a State in the encoding of codec/peer/fields.h, and then its
// CRC-32C. It is written before each change of the machine. Both slots read it, so later versions only append members.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "host/fleet/action_runner.h"
#include "host/fleet/planned_config.h"
#include "host/fleet/planned_update.h"
#include "host/update/actions.h"

namespace ph::host {

class FleetAgent {
 public:
  /// Changes that a crash or power cut has interrupted, and damaged downloads, after which a plan fails.
  static constexpr uint32_t kAttemptsMax = 3;

  struct System {
    std::string config;  // absolute path of posthouse.toml
    std::string version;
    std::optional<update::Machine> machine;  // nullopt: no appliance, so the updates of a plan do not apply
    update::MachineSource open_machine;
    std::function<Error()> reboot;  // returns only if it fails
  };
  explicit FleetAgent(System system);

  /// Runs until the process ends. Returns only if another agent runs, or the stored state is unreadable.
  Error run();

 private:
  struct State {
    fleet::Plan plan;  // the newest one that was accepted
    fleet::Phase phase = fleet::Phase::pending;
    std::string detail;
    uint32_t attempts = 0;
    std::string base;                 // PlannedConfig::digest_of_keys() after the last plan
    std::string applied;              // digest of the configuration that this plan has begun to apply
    std::string staged;               // root hash in the other slot; with `applying`, that version is on trial
    std::string trial_failure;        // not empty: the machine returns to the previous version
    std::vector<std::string> alarms;  // critical ones from before the plan
    PH_FIELDS(plan, phase, detail, attempts, base, applied, staged, trial_failure, alarms)
  };

  Result<> load();
  Result<> enter(fleet::Phase phase, std::string detail = {});
  Result<> step();
  Result<> take(const fleet::Orders& orders);
  Result<> settle(const Result<>& outcome);
  Result<> carry_out();
  Result<> permission(fleet::Phase phase);
  Result<> begin_change();
  Result<> configure();
  Result<> install(const fleet::PlanUpdate& planned);
  Result<> recover();
  Result<> judge_version();
  Result<> soak();
  bool in_window() const;
  Duration pause();

  const System system_;
  const std::string path_;
  State state_;
  std::string stored_;  // the bytes of the file
  PlannedConfig config_;
  RequestLine line_;
  ActionRunner actions_;
  std::optional<fleet::Progress> rejected_;  // an offer that accept_plan() has refused
  std::optional<Instant> soak_end_;
  Instant permitted_at_{};
  bool damaged_ = false;  // the last download
  bool news_ = false;     // the manager lacks the present state
  unsigned failures_ = 0;
  Random random_;
};

}  // namespace ph::host

// FleetAgent: `posthouse fleet agent`. Asks the manager for the plan of this gateway, verifies it, and carries it out
// (core/fleet/docs/rollouts.md). It runs as root without a network, and survives the restarts of the node.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "host/fleet/action_runner.h"
#include "host/fleet/agent_state.h"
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
  Result<> load();
  Result<> enter(fleet::Phase phase, std::string detail = {});
  Result<> step();
  Result<> take(const fleet::Orders& orders);
  Result<> settle(const Result<>& outcome);
  Result<> carry_out();
  Result<> permission(fleet::Phase phase);
  Result<> prepare_change();
  Result<> begin_change();
  Result<> configure();
  Result<> remove_credentials(const std::string& planned);
  Result<> return_to(const std::string& digest);
  Result<> install(const fleet::PlanUpdate& planned);
  Result<> recover();
  Result<> judge_version();
  Result<> soak();
  std::string fault_of_change(const fleet::Health& health);
  Result<> end_trial();
  Result<> go_back(fleet::Phase outcome, const std::string& fault);
  Result<> finish();
  Result<> begin_soak();
  Result<> complete_plan();
  Result<bool> finalizes() const;
  Result<fleet::Orders> report(fleet::Progress progress, Duration timeout = 2min);
  Result<fleet::Plan> accepted(ByteView bytes, uint64_t highest) const;
  bool is_edited() const;
  bool is_new() const;
  bool in_window() const;
  Duration pause();

  const System system_;
  const std::string path_;
  AgentState state_;
  std::string stored_;  // the bytes of the file
  PlannedConfig config_;
  RequestLine line_;
  ActionRunner actions_;
  std::optional<fleet::Progress> rejected_;  // an offer that accept_plan() has refused
  std::optional<Instant> soak_end_;
  struct FaultClock {
    Duration lasted{};
    std::optional<Instant> seen_at;  // nullopt: the clock is paused
  } fault_;                          // during the soak time
  Instant permitted_at_{};
  UpdateDownload download_;
  bool damaged_ = false;  // the last download
  bool news_ = false;     // the manager lacks the present state
  unsigned failures_ = 0;
  Random random_;
};

}  // namespace ph::host

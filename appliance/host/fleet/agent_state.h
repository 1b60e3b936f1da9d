// AgentState: the file revisions/plan beside posthouse.toml: this struct in the encoding of codec/peer/fields.h, and
// then its CRC-32C. The fleet agent writes it before each change of the machine. Both slots read it, so later versions
// only append members.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "core/fleet/plan.h"
#include "core/fleet/trial.h"

namespace ph::host {

struct AgentState {
  /// The last configuration that has passed its checks, to which a failed plan returns.
  struct Previous {
    std::string text;  // digest; empty: the plan has not changed it
    std::string base;
    uint32_t configuration = 0;
    PH_FIELDS(text, base, configuration)
  };

  fleet::Plan plan;  // the newest one that was accepted
  fleet::Phase phase = fleet::Phase::pending;
  std::string detail;
  uint32_t attempts = 0;
  std::string base;                 // PlannedConfig::digest_of_keys() after the last plan
  std::string applied;              // digest of the configuration that this plan has begun to apply
  std::string staged;               // root hash in the other slot; with `applying`, that version is on trial
  std::string trial_failure;        // not empty: the previous version returns; with `soaking`, the configuration
  std::vector<std::string> alarms;  // critical ones from before the plan
  // A file that release 0.2.0 has written lacks the members below, and the later members of `plan`.
  bool whole = false;          // `plan` has all its members
  bool unchanged = false;      // nothing needs a soak time so far
  uint32_t configuration = 0;  // for fleet::Holdings
  fleet::Health before;        // without targets: unknown
  Previous previous;
  std::string started;   // root hash of the version on trial, once its agent has run
  std::string unproven;  // digest of the configuration of an earlier plan, whose soak time this plan has cut short
  uint32_t attempt = 0;  // fleet::Orders::attempt
  bool first = false;    // the plan replaces the configuration of the invitation
  std::vector<std::string> removed;  // credentials that plans have removed or changed, the latest last
  std::string narrowed;              // like `base`, after the last change that only removed credentials
  PH_FIELDS(plan, phase, detail, attempts, base, applied, staged, trial_failure, alarms, peer::kMayEnd, whole,
            unchanged, configuration, before, previous, started, peer::kMayEnd, unproven, peer::kMayEnd, attempt, first,
            removed, narrowed)

  /// Both take the path of posthouse.toml. A missing file is an empty state. Errors: fleet.bad_state, file.*
  static std::string path(const std::string& config);
  static Result<AgentState> read(const std::string& config);
  std::string bytes() const;
};

/// For the health gate. If a plan has installed the running version, its agent must have begun the trial, and `runs`
/// must succeed: without an agent, nothing would take back a version that reaches no manager, and no plan could repair
/// it.
Result<> check_fleet_agent(const std::string& config, const std::string& root_hash,
                           const std::function<Result<>()>& runs);

}  // namespace ph::host

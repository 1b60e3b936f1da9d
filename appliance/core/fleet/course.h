// Course: all that a manager has about the plans of one gateway. It decides which plan the gateway takes next, and
// finds its differences (docs/rollouts.md). Pure. The caller commits the changed members before it answers.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "core/fleet/desired.h"
#include "core/fleet/record.h"

namespace ph::fleet {

struct Course {
  /// Its part in the rollout of its group.
  struct Current {
    std::string group;
    KeptPlan plan;
    Rollout rollout;
    Place place;
  };
  /// Facts from outside of the gateway's own rows.
  struct Context {
    bool online = false;
    bool enrolled = false;
    bool fleet_has_plans = false;
    bool group_has_template = false;
  };

  std::string name;
  Desired desired;
  std::optional<Reported> reported;  // nullopt: its agent has never asked
  std::optional<Current> current;
  std::string key;  // fingerprint; empty: it is not enrolled

  /// Takes a report, which can change `reported`, the rollout and the place. `now`: Unix milliseconds.
  Orders answer(const Progress& progress, uint64_t now);
  /// Returns the desired state. The plan of a stopped rollout is no part of it, unless that was completed before.
  Chain goal() const;
  std::vector<Difference> differences(const Context& context) const;
  /// Returns true if its next configuration has secrets that are encrypted for another key, as after a replacement.
  bool awaits_secrets() const;
  /// Returns true if the gateway will not take its present plan again, but would gain from a newer one that is equal.
  bool needs_higher_serial() const;

 private:
  uint32_t next_attempt() const { return current ? current->place.attempt + 1 : 1; }
  Progress without_retried_failure(const Progress& progress) const;
  Chain with_current() const;
  Chain all_plans() const;
  bool is_history(const KeptPlan& plan) const;
  bool is_locked_out_of(const KeptPlan& plan) const;
  Orders orders_for(const KeptPlan& plan, const Progress& progress, bool proceed) const;
  const KeptPlan* find(uint64_t serial) const;
  bool is_ahead(uint64_t serial, Phase phase) const;
  const KeptPlan* earlier_step(const Chain& chain, const Progress& progress, bool more) const;
  Orders answer_in_rollout(const Progress& progress, bool newly_failed, uint64_t now);
  Difference lack(const KeptPlan& plan, PartSet part, bool online) const;
};

}  // namespace ph::fleet

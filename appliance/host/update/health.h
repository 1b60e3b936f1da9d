// The health gate: decides after an update whether the new version stays.
//
// It runs at each start of a build that is not good yet, also if the firmware cannot count starts. It requires local
// functions only: an upstream that does not answer raises an alarm and never fails an update. A build that fails the
// gate is recorded as failed, and the machine starts the version in the other slot. Starts that end early (a crash, a
// power cut) are no failures; after kUnfinishedStartsMax of them the other version starts, and the update can be
// repeated.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "host/update/machine.h"

namespace ph::update {

inline constexpr unsigned kUnfinishedStartsMax = 5;

struct Check {
  std::string name;
  std::function<Result<>()> run;
};

struct GateTimes {
  Duration steady = 10s;  // time that all checks must succeed without an interruption
  Duration limit = 180s;  // maximum duration of the gate
  Duration pause = 1s;    // between two rounds
};

enum class Verdict {
  good,        // the running build stays
  start_other  // the caller restarts the machine, which then runs the other version
};

struct Health {
  Verdict verdict = Verdict::good;
  std::string text;
  std::string other{};  // with start_other: the version that starts
};

/// Returns the check of interfaces.h. `previous`: the version in the other slot; empty on a new machine.
Check network_check(const Machine& machine, const std::string& previous);

/// Returns the checks of the appliance: daemon ready, firewall loaded, data writable, SSH listening, network.
std::vector<Check> local_checks(const Machine& machine);

/// Runs the gate if the running build needs it, and records the result. The error is that of the failed check if no
/// other version can start; the machine then stays as it is.
Result<Health> run_health_gate(const Machine& machine, const std::vector<Check>& checks, const GateTimes& times);

/// Records the running build as good without the gate.
Result<> mark_good(const Machine& machine);

/// Returns the reason why the other version may still need the data; empty if there is none. Needs no root.
std::string obstacle_to_finalizing(const Machine& machine);

/// Returns whether a table of sockets (/proc/net/tcp) contains a listening socket with this port.
bool listens(const std::string& sockets, uint16_t port);

}  // namespace ph::update

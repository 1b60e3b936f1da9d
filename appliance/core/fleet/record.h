// GatewayRecord: the facts that the tables of a manager add to the contacts of a gateway: its enrolment, its plan, and
// the differences between its desired and its reported state (docs/rollouts.md).
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"

namespace ph::fleet {

struct Difference {
  enum class Lasts : uint8_t {
    no,    // a rollout is on its way, or the gateway is off
    soon,  // the gateway should end it at its next poll
    now,   // it needs an operator, and raises an alarm
  };
  std::string kind;
  std::string text;
  std::string remedy;
  Lasts lasts = Lasts::now;
  Instant since{};      // when this node has first seen it
  Instant due_since{};  // when it last was Lasts::no
};

/// The result of the path audit for all events of a gateway (core/tally/verdict.h).
struct Verdict {
  std::string_view state;
  bool intact = true;
  std::string reason;
  uint64_t on_the_way = 0;
  uint64_t missing = 0;
};

struct GatewayRecord {
  bool enrolled = false;
  bool revoked = false;
  bool datacenter = false;  // it receives the events of gateways, and is connected only for the revocations
  std::string group;        // empty: none
  uint64_t serial = 0;      // of its plan in the rollout of the group
  std::string_view phase;   // one of kPhaseNames
  bool failed = false;
  std::string detail;
  std::vector<Difference> differences;
  std::optional<Verdict> verdict{};  // nullopt: none of its events ends here

  bool differs() const { return std::ranges::count(differences, Difference::Lasts::now, &Difference::lasts) > 0; }
};

}  // namespace ph::fleet

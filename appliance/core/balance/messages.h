// The messages of an evacuation or a rebalance (docs/README.md). The coordinator repeats its Order to each node, which
// answers with a Report. Both contain whole states, so a lost or repeated message changes nothing.
//
// Encoding: codec/peer/fields.h.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"
#include "codec/peer/fields.h"

namespace ph::balance {

inline constexpr Duration kTick = 250ms;

/// In the order in which they are passed. Only an evacuation reaches `prohibiting`.
enum class State : uint8_t { ended, wait_health_check, evicting_conns, wait_takeover, evicting_sessions, prohibiting };

struct Load {
  uint64_t connected = 0;
  uint64_t offline = 0;  // sessions without a connection
  uint64_t sessions() const { return connected + offline; }
  PH_FIELDS(connected, offline)
};

struct Order {
  std::string coordinator;
  bool evacuation = false;
  uint8_t state_number = 0;
  std::vector<std::string> donors, recipients;
  std::string redirect_to;  // Server Reference of MQTT 5
  Load rate;                // evictions a second, of each donor
  Load goal;                // no donor evicts below it
  Load initial, current;    // sums over the donors
  PH_FIELDS(coordinator, evacuation, state_number, donors, recipients, redirect_to, rate, goal, initial, current)

  /// A state of a later version counts as `ended`.
  State state() const {
    return state_number > static_cast<uint8_t>(State::prohibiting) ? State::ended : static_cast<State>(state_number);
  }
  bool is_donor(const std::string& node) const { return std::ranges::count(donors, node) > 0; }
  /// The recipients of an evacuation do not take part, so that several nodes can be evacuated to them at once.
  bool takes_part(const std::string& node) const {
    return is_donor(node) || (!evacuation && std::ranges::count(recipients, node) > 0);
  }
  std::string_view process_name() const { return evacuation ? "evacuation" : "rebalance"; }
  /// Returns EMQX's name of the state.
  std::string_view state_name() const {
    if (evacuation && state() == State::wait_health_check) return "waiting_health_check";
    if (evacuation && state() == State::wait_takeover) return "waiting_takeover";
    constexpr std::string_view kNames[] = {"ended",         "wait_health_check", "evicting_conns",
                                           "wait_takeover", "evicting_sessions", "prohibiting"};
    return kNames[static_cast<size_t>(state())];
  }
};

struct Report {
  uint64_t incarnation = 0;
  std::string coordinator;  // of the order that the node follows; empty: none
  bool available = false;   // the node accepts clients and is no donor
  Load load;
  bool settled = false;  // `load` is complete, and no session or message waits in a spool for another node
  PH_FIELDS(incarnation, coordinator, available, load, settled)
};

}  // namespace ph::balance

// The verdict about a flow, as comparison.h makes it. The command, the API, metrics, alarms and the fleet only show it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/tally/tally.h"

namespace ph::tally {

enum class State : uint8_t { missing, unknown, stale, on_the_way, complete };  // the worst first
std::string_view name_of(State state);

/// Once the last tally has arrived:
/// taken + surplus + unread_events = arrived + on_the_way + dropped + elsewhere + missing + resolved + unknown.
struct Numbers {
  std::optional<uint64_t> taken;  // nullopt without a tally
  uint64_t arrived = 0;
  uint64_t on_the_way = 0;
  uint64_t dropped = 0;
  uint64_t elsewhere = 0;
  uint64_t missing = 0;
  uint64_t resolved = 0;
  uint64_t unverified = 0;  // the part of `resolved` that was unknown
  uint64_t unknown = 0;
  uint64_t surplus = 0;
  uint64_t unread_bytes = 0;
  uint64_t unread_events = 0;  // an estimate
  uint64_t vanished_bytes = 0;
  uint64_t unconfirmed = 0;  // the part of `unknown` that needs an operator
  uint64_t adopted = 0;      // the part of `unknown` that may have arrived as events of a relay

  uint64_t lost() const { return resolved - unverified; }
};

struct Row : Numbers {
  struct Drop {
    std::string node;
    std::string_view policy;
    uint64_t events = 0;
  };
  struct Wait {
    std::string node;
    uint64_t events = 0;
    uint64_t dead_letters = 0;
  };
  Flow flow;
  std::string origin;  // empty without a tally
  std::vector<Drop> drops;
  std::vector<Wait> waiting;
  State state = State::unknown;
  bool intact = true;    // no period has lost events, or is unknown
  bool retired = false;  // the row is shown nowhere
  std::string reason;
  // On the clock of the origin; 0: there is none.
  uint64_t tally_ms = 0;
  uint64_t compared_ms = 0;  // of the last watermark
  uint64_t from_ms = 0;      // of the missing events, or else of the lost ones
  uint64_t to_ms = 0;
  uint64_t closed_ms = 0;  // as in Doubt
  // On the clock of the receiver:
  uint64_t until_ms = 0;  // the events before this time are complete
  uint64_t heard_ms = 0;
  // For the auditor:
  std::map<uint64_t, uint64_t> agreed;  // by upstream: the count of a watermark with all arrivals before its heads
  bool provisional = false;             // time alone can change the row

  /// Returns true if this row is a better reason for a look at its origin.
  bool is_worse(const Row& other) const { return std::pair(state, intact) < std::pair(other.state, other.intact); }
};

/// Returns the name of the origin, or else its id.
std::string origin_name(const Row& row);
/// Returns "3 events missing, sent between ... and ...".
std::string missing_text(const Row& row);
/// Returns the state and the closed periods in words; empty if there is nothing to say.
std::string explain(const Row& row);
/// Adds a flow to the verdict about its origin, which has the state and the reason of its worst flow.
void add_flow(std::optional<Row>& origin, const Row& flow);

}  // namespace ph::tally

// Compares the two ends of a flow. Pure. Each doubt counts against `missing`, so that number is a lower bound, and an
// alarm always has lost events behind it (docs/README.md).
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "core/tally/view.h"

namespace ph::tally {

/// Time after which a difference is not explained by a tally that is still on its way.
inline constexpr uint64_t kLastingMs = 30'000;

enum class State : uint8_t { missing, unknown, on_the_way, complete };
std::string_view name_of(State state);

/// Once the last tally has arrived:
/// taken + surplus = arrived + on_the_way + dropped + elsewhere + missing + resolved + unknown.
struct Row {
  struct Drop {
    std::string node;
    std::string_view policy;
    uint64_t events = 0;
  };
  Flow flow;
  std::string origin;             // empty without a tally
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
  uint64_t vanished_bytes = 0;
  uint64_t unconfirmed = 0;  // the part of `unknown` that needs an operator
  uint64_t adopted = 0;      // the part of `unknown` that may have arrived as events of a relay
  std::vector<Drop> drops;
  State state = State::unknown;
  std::string reason;
  uint64_t tally_ms = 0;
  uint64_t compared_ms = 0;  // of the last watermark; 0: there is none
  uint64_t from_ms = 0;      // of the missing events
  uint64_t to_ms = 0;
  bool provisional = false;  // time alone can change the row
};

struct Circumstances {
  uint64_t now_ms = 0;
  bool origin_replaced = false;  // a node with its name has appeared since its last tally
  bool adopted_arrived = false;  // relays have brought as many events under their own ids as all origins lack
  bool steady = true;            // this node has been running for kLastingMs, and its clock was not set in that time
};

/// Compares the views of one flow, of which the first is that of this node if it has one. Updates `findings`.
Row compare(std::span<const View* const> views, std::vector<Finding>& findings, const Circumstances& circumstances);

}  // namespace ph::tally

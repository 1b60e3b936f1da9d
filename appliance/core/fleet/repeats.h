// Repeats: the part of a gateway's event rate that a sum over gateways must omit, so that each event counts once, at
// its origin. A relay repeats the events of its senders, and a route repeats its events for each further upstream.
// Pure.
//
// The result is an estimate: reports are from different moments, and do not say how receivers share a route.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>

#include "core/fleet/registry.h"

namespace ph::fleet {

class Repeats {
 public:
  /// The registry must not change while this object is used.
  Repeats(const Registry& registry, Instant now);
  /// Returns events a minute, at most those in the totals of the row; 0 for a gateway that sums omit.
  uint64_t of(const Row& row) const;

 private:
  Instant now_;
  std::map<std::string_view, uint64_t> received_;  // events a minute, by the name of the relay
};

}  // namespace ph::fleet

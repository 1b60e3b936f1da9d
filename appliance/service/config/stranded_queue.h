// StrandedQueue: events that wait on a node's disk for a route or target that its configuration does not have.
#pragma once

#include <cstdint>
#include <string>

#include "codec/peer/fields.h"

namespace ph::config {

struct StrandedQueue {
  std::string route;    // empty for source files whose target is gone already
  std::string target;   // empty: the whole spool of a removed route
  uint64_t events = 0;  // at least; unread lines are not counted
  uint64_t bytes = 0;
  PH_FIELDS(route, target, events, bytes)
};

}  // namespace ph::config

// The sample of `route explain --line`, after the code that a node runs on its events: decoding, multiline joining or
// the syslog parser, and then the filters.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "service/admin/route_explain.h"

namespace ph::admin {

struct SampleEvents {
  struct Event {
    std::string line;  // as it is stored, without a newline
    std::optional<size_t> dropped_by;
    bool masked = false;
  };
  std::string read_as;  // "lines", "payload", "cri, multiline", "syslog of the input devices"
  std::vector<Event> events;
};

/// Requires `explanation.line`.
SampleEvents sample_events(const Explanation& explanation, const settings::Route& route);

}  // namespace ph::admin

// The options of [fleet]. core/settings/fleet.cc has their keys and descriptions.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/time.h"

namespace ph::fleet {

/// One [[fleet.watch]] table.
struct Watch {
  std::string name;  // mask
  Duration silent_after = 5min;
  bool operator==(const Watch&) const = default;
};

struct Options {
  uint32_t gateways_max = 20'000;
  std::vector<Watch> watches;  // the first match applies
  bool operator==(const Options&) const = default;
};

}  // namespace ph::fleet

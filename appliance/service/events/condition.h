// Condition: a fault that an input or output has at this moment. The node has an alarm for as long as it is reported.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace ph::relay {

struct Condition {
  std::string_view code;  // has a row in service/admin/alarm_kinds.cc
  std::string about;      // with the code it identifies the alarm
  std::string text;       // the cause
  uint64_t count = 1;     // of an incident (service/admin/incident_kinds.h): the total so far
};
using Conditions = std::vector<Condition>;

}  // namespace ph::relay

// The table of a group: one row of values for each gateway, from a CSV file with the column "name". Pure.
#pragma once

#include <string>
#include <vector>

#include "core/fleet/plan.h"

namespace ph::fleet {

inline constexpr size_t kGroupGatewaysMax = 100'000;

struct ValueRow {
  std::string name;
  std::vector<PlanValue> values;  // of all columns, including the name
};

/// Requires a text without a byte order mark. Errors: fleet.bad_table, with the line.
Result<std::vector<ValueRow>> read_value_table(ByteView text);

}  // namespace ph::fleet

// The topics that a gateway has asked for, and that its receiver grants. Pure.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "core/link/command_messages.h"

namespace ph::link {

/// Returns true for a topic filter of limited size that is neither shared nor exclusive.
bool is_command_filter(ByteView filter);

/// Returns the filter of the topics that match both valid filters; nullopt if there are none.
std::optional<std::string> common_filter(ByteView a, ByteView b);

struct Granted {
  std::vector<CommandFilter> filters;  // none covers another one; at most kCommandFiltersMax
  std::vector<std::string> denied;     // wanted filters without a granted topic, or beyond that limit
};
/// {node} in `grants` stands for `name`. Requires is_name(name), so that it cannot widen a filter.
Granted grant_commands(const std::vector<CommandFilter>& wanted, const std::vector<std::string>& grants, ByteView name);

}  // namespace ph::link

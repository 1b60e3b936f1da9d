// The key of the node id in the store. A node that finds none makes a new id.
#pragma once

#include <string_view>

namespace ph::node {

inline constexpr std::string_view kNodeIdKey = "n/id";

}  // namespace ph::node

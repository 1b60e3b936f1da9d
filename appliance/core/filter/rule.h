// The table [[route.filter]].
#pragma once

#include <optional>
#include <string>

namespace ph::filter {

/// The patterns apply in this order, unless they are empty.
struct Rule {
  std::string keep;
  std::string drop;
  std::string mask;
  std::optional<std::string> replace;  // with `mask`; nullopt: kReplacement
  bool operator==(const Rule&) const = default;
};

}  // namespace ph::filter

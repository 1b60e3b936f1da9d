// The table [[route.filter]].
#pragma once

#include <optional>
#include <string>

namespace ph::filter {

/// Exactly one of the patterns is not empty.
struct Rule {
  std::string keep;
  std::string drop;
  std::string mask;
  std::optional<std::string> replace;  // with `mask`; nullopt: kReplacement
  bool operator==(const Rule&) const = default;
};

}  // namespace ph::filter

// API keys: names and secrets with which programs use the HTTP API over the network. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"

namespace ph::security {

/// Rights of a caller of the API, in ascending order. `anyone` has no credentials. `consumer` may read the events of
/// its categories, which a viewer may not, and nothing else. `owner` is root or the user of the node, on its machine:
/// only these may read secrets. No key has this role.
enum class ApiRole : uint8_t { anyone, consumer, viewer, administrator, owner };

inline constexpr size_t kApiKeysMax = 1000;
inline constexpr size_t kApiKeyTextMax = 500;  // bytes of the description
inline constexpr size_t kApiKeyCategoriesMax = 100;

struct ApiKey {
  ApiRole role = ApiRole::viewer;
  // SHA-256 of the secret. Secrets are random, so that a slow hash would add nothing.
  std::string digest;
  std::string description;
  WallTime created_at{};
  std::optional<WallTime> expires_at;
  bool enabled = true;
  std::vector<std::string> categories = {};  // masks; only of the role `consumer`, which has at least one

  bool valid_at(WallTime now) const { return enabled && (!expires_at || now < *expires_at); }
  bool operator==(const ApiKey&) const = default;
};

}  // namespace ph::security

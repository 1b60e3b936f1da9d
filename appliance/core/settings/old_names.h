// The keys that earlier releases had, and that have no effect now. use_current_names() removes them from a tree. Pure.
#pragma once

#include <span>
#include <string_view>

namespace ph::settings {

/// Stored revisions and plans may still have such a key, so it is no error.
struct DeletedKey {
  std::string_view table;
  std::string_view name;
  std::string_view behaviour;
};
std::span<const DeletedKey> deleted_keys();

}  // namespace ph::settings

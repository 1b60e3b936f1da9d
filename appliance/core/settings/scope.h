// Scope: each key belongs to the cluster or to the node (docs/configuration.md). Node keys are paths, addresses
// to listen on, properties of the machine, and all keys that need a restart. Only posthouse.toml sets them. Pure.
#pragma once

#include <string>
#include <string_view>

namespace ph::settings {

/// Returns true if the key or the whole table with this full name belongs to the node.
bool is_node_key(std::string_view name);

/// Returns the cluster keys of a configuration as TOML; never an empty text. `previous` is an earlier result. Its
/// listeners, agent and receiver stay if `text` lacks them, because other nodes may have them.
std::string cluster_keys(std::string_view text, std::string_view previous = {});

/// Returns the configuration with the node keys of `file` and the cluster keys of `cluster`. The file decides which
/// listeners exist, and whether agent and receiver exist; those that `cluster` lacks keep all keys of the file.
std::string with_cluster_keys(std::string_view file, std::string_view cluster);

}  // namespace ph::settings

// RunningNode: the settings that the node on this machine uses, for a comparison with a configuration. posthouse.toml
// may have been edited since the node read it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/settings/settings.h"

namespace ph::host {

/// The result of a reload of the unsafe file that the node uses. The node has read the files again that it names.
inline constexpr ErrorCode kStillUnsafe{"config.unsafe"};

/// Returns the settings in the text, with the stored cluster keys and the path of the API socket; nullopt if the text
/// has errors.
std::optional<settings::Settings> settings_in(const std::string& text);

struct RunningNode {
  std::string socket;
  std::string used;  // settings::write_settings() of the settings in use, without secrets

  /// Returns true if the node has these settings. Secrets are not compared.
  bool uses(const settings::Settings& other) const;
  /// Returns true if a reload does not change the node to these settings.
  bool needs_restart(const settings::Settings& fresh) const;
};

/// Returns the running node; nullopt if none answers. One of the configurations must have its socket.
std::optional<RunningNode> find_node(const std::vector<std::string>& configurations);

struct Differences {
  std::vector<std::string> live, restart;
  bool none() const { return live.empty() && restart.empty(); }
};

/// Compares a new configuration with the settings of the running node; without a node, with the previous configuration.
/// Call it before the node gets the new one.
Differences differences_of(const std::string& before, const std::string& after);

}  // namespace ph::host

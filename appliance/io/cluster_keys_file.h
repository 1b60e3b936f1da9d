// The file in the data directory with the node's position in the configuration log (service/config/change_log.h). The
// node reads it before it opens its store, and verbs of the command line read it while the node runs.
#pragma once

#include <string>

#include "core/settings/settings.h"
#include "service/config/change_log.h"

namespace ph::io {

std::string cluster_keys_path(const settings::Settings& settings);

/// Returns the stored position; revision 0 if there is none. `file` is the text of posthouse.toml. Errors: file.*,
/// config.record_unreadable; config.invalid if the stored keys and the file are no valid configuration together.
Result<config::Position> read_position(const std::string& file);

/// Returns the configuration with which a node starts if `file` is the text of its posthouse.toml.
std::string with_stored_keys(const std::string& file);

}  // namespace ph::io

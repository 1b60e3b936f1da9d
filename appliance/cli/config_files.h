// The files beside the configuration, for the actions of `posthouse config`. No action returns the content of a file:
// secrets leave a machine only in a backup.
#pragma once

#include <string>

#include "host/helper/helper.h"
#include "host/inventory/file_set.h"

namespace ph::cli {

/// Returns the change that `config diff`, `apply`, `put` or `remove` requests. `present` is the text of posthouse.toml.
Result<host::Bundle> requested_bundle(host::HelperRequest& request, const std::string& present,
                                      const std::string& directory);

/// Performs `config files` for the configuration at `path`.
host::HelperAnswer list_config_files(const std::string& path);

/// Returns the authority of the first listener with TLS: the end of the chain in its `cert`, or else tls.ca.
host::HelperAnswer show_authority(const std::string& path);

}  // namespace ph::cli

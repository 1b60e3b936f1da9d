// The configuration of a node in the container image (docs/container.md). The image sets POSTHOUSE_VOLUME to its
// volume. Unless a configuration is mounted, the node has one in <volume>/config, where `posthouse config apply` can
// change it.
#pragma once

#include <string>

#include "base/result.h"

namespace ph {

/// Returns `mounted` if its directory exists, else the configuration in the volume. Outside of the image: empty.
std::string container_config(const std::string& mounted);

/// Returns true if the path is that of the configuration in the volume.
bool is_volume_config(const std::string& path);

/// Returns the API socket of a node that has its data in the volume. Outside of the image: empty.
std::string volume_socket();

/// Creates the configuration in the volume unless it exists: a broker, and the dashboard with a new certificate. After
/// a crash all files exist, or none. Errors: file.*, pki.*; config.missing if the volume has the data of a node.
Result<> make_volume_config();

}  // namespace ph

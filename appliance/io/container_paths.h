// Checks that a node in the container image keeps its events in a volume. Other files end with the container, and each
// update or change of its options replaces that.
#pragma once

#include "core/settings/parse.h"

namespace ph::io {

/// Adds an error of safety if node.data_dir or receiver.dir is in the container's own file system, or in memory.
/// Whatever is mounted at the image's volume is the operator's choice. Has no effect outside of the image.
void check_container_paths(settings::Outcome& outcome);

}  // namespace ph::io

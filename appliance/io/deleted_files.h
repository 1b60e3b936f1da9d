// The last close() of a deleted file frees its pages and blocks, which takes about 0.4 s for each GB. A reader on a
// loop is often the last user of such a file, so a thread of the process closes it instead.
#pragma once

#include "io/descriptor.h"

namespace ph::io {

/// Closes a descriptor that was opened for reading. If its file is large and deleted, that happens later on another
/// thread, unless 64 files wait there. Threads: any.
void close_reader(Descriptor file);

}  // namespace ph::io

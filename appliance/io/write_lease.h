// A lease proves that no other process has a file open only if the kernel detects every open. take_write_lease()
// therefore works only on the local file systems listed in write_lease.cc, and returns `unsupported` on others. The
// signal for a broken lease is changed to SIGURG, which is ignored by default, so it cannot end the process.
#pragma once

#include "port/files.h"

namespace ph::io {

port::Lease take_write_lease(int file);

}  // namespace ph::io

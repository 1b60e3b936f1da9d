// Tells a complete upload over SSH from one whose connection has died. sshd closes the input of the command in both
// cases, and half of a configuration or a list of rules can be valid. Only in the second case does it close the output.
#pragma once

#include "base/result.h"

namespace ph::io {

/// Call it after reading the end of `descriptor`. Blocks for a moment if that is the input of an SSH session.
/// Errors: ssh.upload_cut
Result<> check_upload_end(int descriptor);

}  // namespace ph::io

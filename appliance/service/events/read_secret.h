// ReadSecret: the port through which inputs and outputs read passwords and tokens.
#pragma once

#include <functional>
#include <string>

#include "base/result.h"

namespace ph::relay {

/// Returns the content of a small file that contains a secret. Follows symbolic links, because secrets are often
/// mounted behind some. Errors: file.*
using ReadSecret = std::function<Result<std::string>(const std::string& path)>;

}  // namespace ph::relay

// `users import` and `acl import`. Each reads and checks its whole file before it changes anything.
#pragma once

#include <string>

#include "cli/node.h"

namespace ph::cli {

/// Both return the exit code.
int import_users(const NodeOptions& options, const std::string& file);
int import_rules(const NodeOptions& options, const std::string& file);

}  // namespace ph::cli

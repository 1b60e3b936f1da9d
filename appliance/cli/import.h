// `users import`, `users generate`, `acl add` and `acl import`. Each checks its whole input before it changes anything.
#pragma once

#include <string>
#include <vector>

#include "cli/node.h"
#include "core/security/acl.h"

namespace ph::cli {

/// All return the exit code.
int import_users(const NodeOptions& options, const std::string& file);
int import_rules(const NodeOptions& options, const std::string& file);
int append_rule(const NodeOptions& options, const security::Rule& rule);
/// Adds users with random secrets, and prints these. The names are valid and distinct.
int generate_users(const NodeOptions& options, const std::vector<std::string>& names, bool replace);

}  // namespace ph::cli

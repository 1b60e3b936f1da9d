// Reads the JSON file of Mosquitto's dynamic-security plugin. Pure.
//
// The plugin asks the roles of a client, then those of its groups, each by falling priority and then by name; the first
// entry that fits decides, otherwise defaultACLAccess. Here each client gets its own copy of these entries as rules.
#pragma once

#include <string_view>
#include <vector>

#include "core/migrate/mosquitto_access.h"

namespace ph::migrate {

struct DynamicSecurity {
  std::vector<MosquittoUser> users;
  ConvertedRules rules;  // for no_match = "deny" and reads = "both"
  std::string fault;     // a restriction that has no equivalent
};

/// Errors: migrate.malformed.
Result<DynamicSecurity> read_dynamic_security(std::string_view text);

}  // namespace ph::migrate

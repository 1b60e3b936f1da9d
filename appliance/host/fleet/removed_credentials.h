// Keeps the revert or the rollback of a plan from admitting a device that a plan has removed.
//
// A way back cannot simply take the present credentials: it must still remove a user that the bad plan has added. Nor
// can it take those that both have: a gateway that was off lacks the users of the good plan to which it is rolled back.
// So the agent remembers which credentials plans have removed or changed, and only those keep their present state.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "host/fleet/planned_config.h"

namespace ph::host {

struct Removals {
  std::vector<std::string> credentials;  // labels of core/settings/device_credentials.h
  std::set<std::string> users;           // their user names
};
/// Returns the credentials of the configuration `before` that `after` removes or changes.
Removals removals_between(const PlannedConfig& config, const std::string& before, const std::string& after);

/// Appends to the list of the agent. Beyond its limit, the oldest ones are forgotten.
void remember_removed(std::vector<std::string>& all, const std::vector<std::string>& more);

/// Returns `text` with these credentials as they are in `later`, and with the revocations of its listeners. Returns it
/// unchanged if it has them so.
Result<std::string> without_removed(const PlannedConfig& config, const std::string& text, const std::string& later,
                                    const std::vector<std::string>& credentials);

}  // namespace ph::host

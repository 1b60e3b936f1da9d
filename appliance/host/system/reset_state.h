// The deletion of the node's data for `posthouse reset state`. The settings among them stay
// (host/inventory/inventory.h): users, rules and bans, and the key of the enrolment.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace ph::host {

/// The files of producers.
inline constexpr std::string_view kSourceFiles = "/var/spool/posthouse";
/// The next steps of an administrator whose reset is refused.
inline constexpr std::string_view kUnreadableStoreRemedy =
    "`posthouse system restart-node --new-store` gives them up, and `posthouse restore` returns those of a backup";

/// Deletes the other data of the machine below `root`, whose node is stopped. After a power cut, another call completes
/// the work. Call it while the process has one thread.
///
/// If the store is unreadable, a new one would have no deny rules and bans, and the node would admit what they forbid.
/// The store then stays, so that the node waits as it did before, and `errors` gets a line.
Result<> delete_node_state(const std::string& root, std::vector<std::string>& errors);

/// Deletes the contents of the directory, except for the paths in `kept`. The directory stays, because its owner and
/// mode belong to it.
Result<> empty_directory(const std::string& directory, const std::vector<std::string>& kept = {});

}  // namespace ph::host

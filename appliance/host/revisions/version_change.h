// The effects on the configuration if another version starts on this machine, for `posthouse image rollback`.
//
// That version starts with the latest revision that it reads (ConfigChange::boot), and ignores stored cluster keys that
// it cannot read. Both also take back other keys that were changed with or after an unreadable key; only the access
// rules of the file are carried over (access_carrier.h). Pure.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "host/helper/helper.h"
#include "host/revisions/features.h"
#include "service/config/change_log.h"

namespace ph::host {

struct VersionChange {
  std::string version;      // that starts next
  std::string file;         // posthouse.toml now
  uint64_t revision = 0;    // that the version starts with
  std::string next_file;    // text of that revision
  config::Overlay overlay;  // stored cluster keys
};

/// Returns the configuration that the version starts with, including the cluster keys that it reads.
std::string next_configuration(const VersionChange& change, Features table);

/// Returns the part "features" of effects_of(). The exit code is 1 if the list is not empty.
HelperAnswer list_unreadable_features(const VersionChange& change, Features table);

/// Lists the enabled features that the version cannot read, the keys that change, and the restrictions of access that
/// end. The text is empty if there are none. The exit code is 1 if the version reads no revision, so that its daemon
/// would not start.
///
///   {"revision": number, "starts": bool, "features": [{"name", "since", "key", "restricts_access"}],
///    "changed_keys": [text], "restrictions": [text]}
HelperAnswer effects_of(const VersionChange& change, Features table);

/// Adds an obstacle to the answer if the version would start without access rules that it could read. `confirmed` is
/// the text of posthouse.toml without a pending change.
void add_access_check(const VersionChange& change, const std::string& confirmed, Features table, HelperAnswer& answer);

/// Returns those of settings::differences() that decide about access to the node.
std::vector<std::string> access_differences(std::string_view before, std::string_view after);

}  // namespace ph::host

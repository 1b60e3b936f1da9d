// The users, pre-shared keys and rules of Mosquitto's listeners. Listeners with the same files share a realm. Pure.
#pragma once

#include <string>
#include <vector>

#include "core/migrate/mosquitto_access.h"
#include "core/migrate/mosquitto_config.h"

namespace ph::migrate {

struct MosquittoRealm {
  /// Paths; empty: there is no such file.
  struct Sources {
    std::string passwords, acl, dynamic, keys;
    std::vector<std::string> faults;  // restrictions without an equivalent; then the realm permits nothing
    bool operator==(const Sources&) const = default;
  };

  bool checks_passwords() const { return !sources.passwords.empty() || !sources.dynamic.empty() || !faults.empty(); }

  std::string name;  // empty: the first one, which `posthouse users` and `posthouse acl` extend
  Sources sources;
  std::vector<std::string> faults;  // also those of the sources
  std::vector<MosquittoUser> users, keys;
  ConvertedRules rules;
  bool mounted = false;  // one of its listeners has a mount_point
};

/// Returns the place of the listener's realm in `realms`, and reads its files if it is new. Errors: migrate.malformed,
/// and those of `files`.
Result<size_t> find_realm(const MosquittoConfig& config, const MosquittoListener& listener, const MosquittoFiles& files,
                          std::vector<MosquittoRealm>& realms);

void write_realms(const std::vector<MosquittoRealm>& realms, TomlOutput& to);

}  // namespace ph::migrate

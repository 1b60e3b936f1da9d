// The keys and settings that make a node the manager of a new fleet: `posthouse fleet setup` and `fleet configure`.
// The functions change nothing; the caller applies their results as a revision.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "base/result.h"

namespace ph::host {

inline constexpr ErrorCode kBadSetup{"fleet.bad_setup"};

struct FleetFile {
  std::string name, text;
  mode_t mode = 0600;
};
using FleetFiles = std::vector<FleetFile>;

/// Returns the files of an operator's directory (operator_directory.h), with new keys. `commands`: the manager grants
/// them, so the template subscribes to them. Errors: pki.*
Result<FleetFiles> new_fleet_files(const std::string& names, bool commands);
/// Makes the directory and the files. Writes none if one exists. Errors: pki.exists, file.*
Result<> write_fleet_files(const std::string& directory, const FleetFiles& files);

/// Returns the configuration with the keys of `addition`, which has only [fleet] and its inner tables. Issuers, plan
/// keys and watches are added to the present ones. `origin` names the addition in errors.
Result<std::string> with_fleet_tables(const std::string& configuration, const std::string& addition,
                                      const std::string& origin);

struct SetupRequest {
  std::string configuration;           // in use
  std::string directory;               // of its file
  std::string node;                    // its present name
  std::string new_name{};              // empty: the operator has chosen none
  std::string names;                   // mask of gateways
  std::vector<std::string> addresses;  // HOST:PORT, at least one
  bool has_senders = false;
};
struct ManagerSetup {
  std::string node;  // its name from now on
  FleetFiles for_operator;
  FleetFiles for_node;                         // posthouse.toml, and the files of a new table [tls]
  bool own_routes = false;                     // the node keeps them, and gets no grant
  std::vector<std::string> plain_listeners{};  // their addresses; they stay without TLS, as the file now says
};
/// Adds what the node lacks: a name, an authority and a certificate, a receiver, routes with their grant, and a watch.
Result<ManagerSetup> plan_manager(const SetupRequest& request);
/// Returns true if the configuration is that of a manager of these gateways, at the port of the first address.
bool manages(const std::string& configuration, const std::string& names, const std::vector<std::string>& addresses);

}  // namespace ph::host

// The directory in which an operator keeps a fleet: `posthouse fleet init` and `posthouse fleet sign`.
//
//   plan.key      signs the plans; it stays with the operator
//   spare.key     signs them if plan.key is lost or stolen
//   manager.toml  tables for each manager, with the key of the issuer
//   relay.toml    tables for each other receiver of gateways
//   issuer.crt    for the devices that verify a gateway
//   fleet.toml    the groups (core/settings/fleet_groups.h), and an example of a template and a table
//   signed.txt    the plans that were signed here (signing_record.h)
//   devices/      the credentials of devices (operator_devices.h)
//   files/        files and secrets that templates name, and gateway-keys.csv for the secrets (file_packer.h)
#pragma once

#include <set>
#include <string>

#include "core/fleet/plan.h"

namespace ph::host {

/// Makes the directory and its files. Never overwrites one. Errors: pki.*, file.*
Result<> init_fleet(const std::string& directory, const std::string& names);

struct SignOptions {
  std::string directory;
  std::string group;     // empty: all
  std::string key;       // empty: plan.key in the directory
  bool dry_run = false;  // writes no record of the signing
  bool overwrite = false;
  bool move_queued = false;
  bool clients_may_leave = false;
  std::string signed_by;  // for a rollback: a further public key whose plans count
};
/// Checks the configuration of each gateway, and signs its plan. The detail of an error names file and line, and can
/// have several lines.
Result<fleet::Bundle> sign_fleet(const SignOptions& options, std::set<std::string>& warnings);
/// Signs the configurations in a manager's last good plans again. Refuses a plan that the key has not signed, so the
/// manager can only choose among the operator's own plans; `serials` gets theirs. Needs no file but the key.
Result<fleet::Bundle> sign_rollback(const SignOptions& options, ByteView good_plans, std::set<uint64_t>& serials);

}  // namespace ph::host

// FilePacker: puts the files that a template names into the plans of one group, on the operator's machine
// (core/fleet/docs/rollouts.md).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/settings/fleet_groups.h"
#include "core/settings/fleet_template.h"

namespace ph::host {

class FilePacker {
 public:
  /// `source`: the template without values. The other arguments outlive the packer.
  FilePacker(const std::string& directory, const settings::FleetGroup& group, const settings::Value& source,
             const std::string& plan_key);

  /// Replaces the files and seals of the plan. Adds files that all gateways share to `documents` once.
  Result<> pack(const std::vector<settings::TemplateFile>& files, fleet::Plan& plan,
                std::vector<fleet::Document>& documents);
  /// Encrypts `keys` for the readers of the plan's secrets.
  Result<> seal(const std::string& keys, fleet::Plan& plan);
  /// Returns the gateways that cannot read their secrets, because gateway-keys.csv lacks them.
  const std::vector<std::string>& without_key() const { return without_key_; }

 private:
  struct Packed {
    fleet::PlanFile file;
    std::string key;  // of a secret
  };
  Result<Packed> read(const settings::TemplateFile& file) const;
  Result<Packed> shared(const settings::TemplateFile& file, std::vector<fleet::Document>& documents);
  Result<> read_recipients();

  const std::string& directory_;
  const settings::FleetGroup& group_;
  const std::string& plan_key_;
  std::set<settings::Place> with_values_;  // strings of the template that differ between gateways
  std::map<std::string, Packed> shared_;   // by name
  size_t shared_bytes_ = 0;
  std::optional<std::map<std::string, std::string>> gateway_keys_;  // by name; nullopt: not read yet
  std::set<std::string> issuer_keys_;
  std::vector<std::string> without_key_;
};

}  // namespace ph::host

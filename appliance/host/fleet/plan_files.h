// The files and secrets of a plan on a manager and on a gateway (core/fleet/docs/rollouts.md).
#pragma once

#include <string>

#include "core/fleet/plan.h"
#include "core/settings/fleet_settings.h"

namespace ph::host {

struct PlannedConfig;
struct RequestLine;

/// Returns the keys of the plan's secrets in a box for the key of `certificate`. Fails unless the operator has
/// encrypted them for this manager's issuer.
Result<std::string> reseal_for(const settings::Fleet& own, const fleet::Plan& plan, ByteView certificate);

/// The path depends on the content. So a new password changes the configuration, and a revert has the old one.
std::string path_of_plan_file(const PlannedConfig& config, const fleet::PlanFile& file);
Result<> write_plan_file(const PlannedConfig& config, const fleet::PlanFile& file, const std::string& content);
/// Stores the files of the plan, and removes those that neither the plan nor a revision names.
Result<> store_plan_files(const PlannedConfig& config, const fleet::Plan& plan, const RequestLine& line);

}  // namespace ph::host

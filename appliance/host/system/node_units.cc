#include "host/system/node_units.h"

#include <filesystem>

#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/system/places.h"

namespace ph::host {
namespace {

constexpr const char* kFleetAgentUnit = "posthouse-fleet.service";

Result<> change_unit(const char* verb, const char* unit) {
  PH_TRY(run_checked({"systemctl", verb, unit}, {.timeout = 15min}));  // TimeoutStartSec of the node
  return {};
}

}  // namespace

std::string moved_notice() {
  std::error_code denied;
  if (std::filesystem::exists(kMoved, denied))
    return "this machine has moved to another disk, so its node is stopped. Remove this medium and restart.\n"
           "To give up that disk: posthouse system restart-node --resume\n"
           "To use this medium for another machine: posthouse reset all";
  return std::filesystem::exists(kMoving, denied) ? "`posthouse image install` copies this machine; a reboot ends that"
                                                  : "";
}

Result<> stop_node() {
  return change_unit("stop", "posthouse.service");
}

Result<> start_node() {
  return change_unit("restart", "posthouse.service");
}

Result<> begin_move() {
  PH_TRY(replace_file(std::string(kMoving), "", {0644, 0, 0}));
  PH_TRY(change_unit("stop", kFleetAgentUnit));
  return stop_node();
}

Result<> finish_move() {
  PH_TRY(replace_file(std::string(kMoved), "", {0644, 0, 0}));
  PH_TRY(replace_file(std::string(kProvisioningReport), "error: " + moved_notice() + "\n", {0644, 0, 0}));
  return remove_file(std::string(kMoving));
}

Result<> cancel_move() {
  for (const std::string_view file : {kMoving, kMoved, kProvisioningReport}) PH_TRY(remove_file(std::string(file)));
  PH_TRY(change_unit("restart", kFleetAgentUnit));
  return start_node();
}

}  // namespace ph::host

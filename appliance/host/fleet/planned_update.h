// Chooses the update of a plan, and installs it from pieces with all checks of host/update/install.h.
//
// Errors: fleet.bad_plan is final. After update.damaged and any other one, a later attempt can succeed.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "core/fleet/plan.h"
#include "host/update/machine.h"

namespace ph::host {

/// Returns the newest update that the running version may install; nullopt if the plan has no newer version.
Result<std::optional<fleet::PlanUpdate>> next_update(const fleet::Plan& plan, const update::Machine& machine);

/// Returns bytes of the update file from this offset on; none at its end.
using FetchPiece = std::function<Result<std::string>(uint64_t offset)>;

/// Writes all chunks but the last one to the other slot, and returns the root hash. The slot cannot start, so a power
/// cut does not begin a version that the manager has not released. Continues an interrupted call.
Result<std::string> stage_update(const update::Machine& machine, const fleet::PlanUpdate& planned,
                                 const FetchPiece& fetch);
/// Completes the slot. The version starts at the next boot.
Result<> activate_update(const update::Machine& machine, const fleet::PlanUpdate& planned, const FetchPiece& fetch);

}  // namespace ph::host

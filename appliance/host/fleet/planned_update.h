// Chooses the update of a plan, and installs it from pieces with all checks of host/update/install.h.
//
// Errors: fleet.bad_plan is final. After update.damaged and any other one, a later attempt can succeed.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "core/fleet/plan.h"
#include "host/update/machine.h"
#include "host/update/update_file.h"

namespace ph::host {

/// Returns the newest update that the running version may install; nullopt if the plan has no newer version.
Result<std::optional<fleet::PlanUpdate>> next_update(const fleet::Plan& plan, const update::Machine& machine);

/// Returns bytes of the update file from this offset on; none at its end. `bytes` is the wanted length of a piece of a
/// small update, and 0 while the file is read in order.
using FetchPiece = std::function<Result<std::string>(uint64_t offset, uint64_t bytes)>;

/// Downloads only the blocks that the running version lacks, or the whole update if the result is then wrong.
class UpdateDownload {
 public:
  /// Writes all chunks but the last one to the other slot, and returns the root hash. The slot cannot start, so a power
  /// cut does not begin a version that the manager has not released. Continues an interrupted call.
  Result<std::string> stage(const update::Machine& machine, const fleet::PlanUpdate& planned, const FetchPiece& fetch);
  /// Completes the slot. The version starts at the next boot.
  Result<> activate(const update::Machine& machine, const fleet::PlanUpdate& planned, const FetchPiece& fetch);

 private:
  Result<> load_header(const fleet::PlanUpdate& planned, const FetchPiece& fetch);

  update::UpdateHeader header_;  // kept, because each lost connection would cost its index again
};

}  // namespace ph::host

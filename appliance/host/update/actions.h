// The actions of `posthouse image` that need root, for the root helper. Arguments name no path and no command.
//
//   image-plan      body: header of an update. Checks it; the document has "running" and "resume_bytes"
//   image-update    body: header, then the chunks behind "resume_bytes". Arguments: resume_bytes, allow_downgrade,
//                   reboot
//   image-list      both slots and their states
//   image-good      records the running version as good
//   image-rollback  makes the other slot the next one to start. Arguments: reboot, dry_run, force
//   image-disks     disks that `image install` can use
//   image-install   copies the running system to another disk. Arguments: disk, overwrite
#pragma once

#include <functional>
#include <optional>

#include "host/helper/helper.h"
#include "host/update/machine.h"

namespace ph::update {

/// The machine, with its boot partition mounted while the object exists.
struct OpenMachine {
  Machine machine;
  std::optional<FatMount> mount;
};
using MachineSource = std::function<Result<OpenMachine>()>;

/// Opens the machine that the process runs on.
Result<OpenMachine> open_machine();

/// Returns the effects on configuration and data if this version starts next. The actions add text and document to
/// their answers. If the exit code is not 0, the daemon of that version would not start, or cannot use all data.
using PreviewBoot = std::function<host::HelperAnswer(const std::string& version)>;

/// Adds the actions. `source` differs from open_machine() only in tests.
void add_image_actions(host::HelperActions& actions, const PreviewBoot& preview,
                       const MachineSource& source = open_machine);

/// Returns the answer of an action of `posthouse image` that has failed.
host::HelperAnswer answer_of(const Error& error);

}  // namespace ph::update

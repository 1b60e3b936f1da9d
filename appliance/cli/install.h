// The action of `posthouse image install`: moves the system, the settings and the events of this machine to a disk.
#pragma once

#include <functional>
#include <string>

#include "host/helper/helper.h"
#include "host/update/copy.h"

namespace ph::cli {

void add_install_action(host::HelperActions& actions);

/// The steps in which `image install` and `system data-disk` differ.
struct DiskCopy {
  /// Writes the disk. `options` lacks only the data; a success must have called its stop_writers.
  std::function<Result<>(const std::string& disk, update::CopyOptions options)> write;
  /// Gets the outcome of `write`, if the node was stopped for it.
  std::function<host::HelperAnswer(const std::string& disk, const Result<>& written)> conclude;
  bool resumes = false;  // the node starts again also after a success
};

/// Copies to the disk of the request. The node stops as late as possible, and starts again after a failure.
host::HelperAnswer copy_to_disk(const host::HelperRequest& request, const host::Progress& progress,
                                const DiskCopy& copy);

/// On a medium that was copied, refuses the actions whose changes the new disk would lack. Call it last.
void refuse_changes_after_install(host::HelperActions& actions);
/// Returns true between a complete `image install` and the next boot.
bool just_installed();

}  // namespace ph::cli

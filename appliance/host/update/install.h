// Installs an update into the slot that is not running. Runs as root.
//
// Order, so that a power cut at any moment leaves the running version bootable:
//   1. all checks: signature, architecture, version, state of the running version, sizes
//   2. remove the other slot's UKI and its labels: the slot is not bootable while it changes
//   3. write each chunk after its digest was verified; sync
//   4. set partition UUIDs and labels
//   5. write the UKI under a name that is not bootable, sync, rename
// The same update can be repeated after an interruption. It continues behind the last chunk that the disk holds.
// No step needs space on the data partition.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "host/update/machine.h"
#include "host/update/update_file.h"

namespace ph::update {

namespace install_errors {
inline constexpr ErrorCode wrong_architecture{"update.wrong_architecture"};
inline constexpr ErrorCode not_blessed{"update.not_blessed"};  // the running version waits for its health gate
inline constexpr ErrorCode older{"update.older"};
inline constexpr ErrorCode same_version{"update.same_version"};
inline constexpr ErrorCode failed_before{"update.failed_before"};
inline constexpr ErrorCode skips_version{"update.skips_version"};
inline constexpr ErrorCode too_large{"update.too_large"};
inline constexpr ErrorCode damaged{"update.damaged"};
inline constexpr ErrorCode other_base{"update.other_base"};  // a small update file does not fit the running build
inline constexpr ErrorCode locks_data{"update.locks_data"};
inline constexpr ErrorCode unreadable_configuration{"update.unreadable_configuration"};
inline constexpr ErrorCode unreadable_data{"update.unreadable_data"};
inline constexpr ErrorCode busy{"update.busy"};
}  // namespace install_errors

struct InstallOptions {
  bool allow_downgrade = false;
};

struct Plan {
  bool running = false;       // the update is the running build: there is nothing to do
  uint64_t resume_bytes = 0;  // chunks that the disk already holds, counted from the first one
};

using Report = std::function<void(std::string_view)>;

/// Checks whether the machine accepts the update, and finds the place to continue at. Changes nothing.
Result<Plan> plan_update(const Machine& machine, const UpdateHeader& header, const InstallOptions& options);

/// Installs the update. `read` returns the chunks behind the first `resume_bytes` of them. The new version starts at
/// the next boot. Only one installation runs at a time; another one is refused with "update.busy".
Result<> install_update(const Machine& machine, const UpdateHeader& header, const InstallOptions& options,
                        uint64_t resume_bytes, const ReadBytes& read, const Report& report);

/// Returns the version that select_other_slot() would select, or its error. Changes nothing.
Result<std::string> check_other_slot(const Machine& machine);

/// Makes the good version in the other slot the one that starts next, and returns its name.
Result<std::string> select_other_slot(const Machine& machine);

/// Returns the public keys (PEM) in a directory, from the files *.pub.
std::vector<std::string> load_keys(const std::string& directory);

}  // namespace ph::update

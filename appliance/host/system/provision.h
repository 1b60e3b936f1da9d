// Import of settings that a person prepared outside of the machine: edited on the FAT partition before the image was
// written to a disk, on a stick, or given to a virtual machine.
//
//   posthouse.toml             the configuration
//   authorized_keys            SSH keys of administrators, beside those of the configuration
//   *.network                  for systemd-networkd, beyond [[system.interface]]; an empty one removes its namesake
//   ca.crt node.crt node.key   certificates, also if the configuration does not name them yet
//   other files                those that the configuration names; private keys are erased at their source
//   user-data                  of cloud-init; hypervisor.h has its files
//   force                      import this source at the next start, once for each change of its files
//
// Each file is optional. Sources are imported at the first start; a later one imports only those with `force`. The
// first source in which a file is new or changed provides it, and all other settings of the machine stay. An invalid
// file is reported and the others are imported. If the first configuration is invalid, the machine uses the default
// one, with the [system] of the invalid one if that table is valid, so that it stays reachable.
//
// A power cut at any moment repeats the import at the next start. The mark that it is done is written last.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/settings/system.h"
#include "host/inventory/file_set.h"

namespace ph::host {

/// The meaning of the instance id on the volume of a hypervisor. A source with a new id is due.
enum class InstanceChange : uint8_t {
  none,
  edited,  // the same machine with other settings; it keeps its name
  copied,  // another machine
};

struct SettingsSource {
  std::string name;
  std::string directory;
  std::string prefix;                         // of file names: "posthouse." for credentials
  std::function<Result<>()> make_writable{};  // empty: nothing can be erased there
  bool hypervisor = false;                    // the files of hypervisor.h count only in such a source
  bool stick = false;                         // does not belong to the machine
  InstanceChange instance = InstanceChange::none;
  std::string serial{};  // of the file system; may be empty

  /// Returns the path of a file in this source.
  std::string file(std::string_view file_name) const;
};

struct ProvisioningReport {
  std::vector<std::string> imported;
  std::vector<std::string> errors;
  std::vector<std::string> barred;   // fingerprints of skipped SSH keys
  std::vector<std::string> dropped;  // SSH keys that their source no longer has
  std::set<std::string> unchanged;   // files that were skipped
  std::string to_string() const;
};

struct ImportOptions {
  bool requested = false;  // by a person: all sources are due
  bool again = false;      // unchanged files count, too
  /// Stores a checked change as a revision. The first import has no revision to return to, and does not call it.
  std::function<Result<>(const Bundle&)> apply{};
};

/// Default configuration of the image.
inline constexpr std::string_view kDefaultConfiguration = "/usr/lib/posthouse/settings/posthouse.toml";

/// Imports the sources that are due into the machine whose files lie below `root`. Afterwards there is a configuration,
/// if the image has a default one.
ProvisioningReport provision(const std::string& root, const std::vector<SettingsSource>& sources,
                             const ImportOptions& options = {});

/// Returns the table [system] of the configuration that provision() would import; nullopt if there is no valid one.
std::optional<settings::System> system_in(const std::vector<SettingsSource>& sources);

/// Overwrites the file with zeros, syncs and removes it. Flash memory may keep an old copy of the bytes.
Result<> erase_file(const std::string& path);

}  // namespace ph::host

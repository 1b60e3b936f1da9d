// Import of settings that a person prepared outside of the machine: edited on the FAT partition before the image was
// written to a disk, on a stick, or given to a virtual machine.
//
//   posthouse.toml             the configuration
//   authorized_keys            SSH keys of administrators, beside those of the configuration
//   *.network                  files of systemd-networkd, for what [[system.interface]] cannot express
//   ca.crt node.crt node.key   certificates; the key is erased at its source once it is stored here
//   user-data                  of cloud-init: SSH keys in it are accepted; hypervisor.h has the other files of
//   cloud-init force                      import this source again, once for each change of its files
//
// Each file is optional. The first source that has a file provides it. Sources are imported at the first start; a later
// one imports only those with `force`. An invalid file is reported and the others are imported: with an invalid
// configuration the machine uses the default one, with the [system] of the invalid one if that table is valid, so that
// it stays reachable.
//
// A power cut at any moment repeats the import at the next start. The mark that it is done is written last.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/settings/system.h"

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
  InstanceChange instance = InstanceChange::none;

  /// Returns the path of a file in this source.
  std::string file(std::string_view file_name) const;
};

struct ProvisioningReport {
  std::vector<std::string> imported;
  std::vector<std::string> errors;
  std::string to_string() const;
};

/// Default configuration of the image.
inline constexpr std::string_view kDefaultConfiguration = "/usr/lib/posthouse/settings/posthouse.toml";

/// Imports the sources that are due into the machine whose files lie below `root`. Afterwards there is a configuration,
/// if the image has a default one. `always`: all sources are due, because a person requests it.
ProvisioningReport provision(const std::string& root, const std::vector<SettingsSource>& sources, bool always = false);

/// Returns the table [system] of the configuration that provision() would import; nullopt if there is no valid one.
std::optional<settings::System> system_in(const std::vector<SettingsSource>& sources);

/// Overwrites the file with zeros, syncs and removes it. Flash memory may keep an old copy of the bytes.
Result<> erase_file(const std::string& path);

}  // namespace ph::host

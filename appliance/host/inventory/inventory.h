// The one definition of a machine's settings. Import, `config apply`, backup, `reset state` and `image install` have no
// lists of their own (docs/README.md in this folder).
//
//   posthouse.toml and config_files()   change in revisions
//   machine_files()                     SSH keys, network files and identity; change at once
//   users, rules and bans               records of the node's store (host/archive/records.h); change at once
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "core/settings/parse.h"

namespace ph::host {

inline constexpr std::string_view kConfigDirectory = "/etc/posthouse";
inline constexpr std::string_view kConfiguration = "/etc/posthouse/posthouse.toml";
inline constexpr std::string_view kHostKeys = "/var/lib/posthouse-system/ssh";
inline constexpr std::string_view kLocalKeys = "/var/lib/posthouse-system/authorized_keys";
inline constexpr std::string_view kRemovedKeys = "/var/lib/posthouse-system/removed_keys";
inline constexpr std::string_view kImportedNetworks = "/var/lib/posthouse-system/network";
/// A line for each configured name of a card: the name, a space, and the MAC address (host/system/cards.h).
inline constexpr std::string_view kKnownCards = "/var/lib/posthouse-system/cards";

/// Maximum size of a configuration with its files.
inline constexpr size_t kNodeFilesMax = 8UL << 20;
inline constexpr ErrorCode kBadSettingsFile{"config.bad_file"};

/// A file that the configuration names.
struct ConfigFile {
  using Kind = settings::NamedFile::Kind;
  std::string path;
  std::string name;  // below the directory of the configuration; empty: the file is elsewhere, and does not travel
  std::string key;   // such as "tls.crl"
  Kind kind = Kind::authorities;
  bool implied = false;  // a revocation list that applies because it lies beside the CA of `key`

  bool is_identity() const { return kind == Kind::key || kind == Kind::certificate; }
  bool is_private_key() const { return kind == Kind::key || kind == Kind::server_key; }
  bool verifies_clients() const {
    return kind == Kind::jwt_secret || kind == Kind::jwt_key || kind == Kind::jwks ||
           (!implied && (key == "listener.ca" || key == "input.ca" || key.starts_with("input.token.")));
  }
};

/// Returns the absolute directory of a configuration file.
std::string config_directory(const std::string& file);
/// Returns the path below `directory`; empty if it is elsewhere.
std::string inner_path(const std::string& path, const std::string& directory);
/// Returns one element for each key that names a file, and for each revocation list beside a CA. The text may have
/// errors.
std::vector<ConfigFile> config_files(std::string_view text, const std::string& directory);
/// Returns the same, and also the revocation lists that would apply beside a CA, but do not exist yet.
std::vector<ConfigFile> possible_files(std::string_view text, const std::string& directory);
/// Returns the file that an operator means by `given`: its name, or the last part of only one name. Null: none.
const ConfigFile* find_config_file(const std::vector<ConfigFile>& files, std::string_view given);

/// A setting outside of the directory of the configuration.
struct MachineFile {
  enum class Part : uint8_t { admin_keys, removed_keys, network, cards, host_key, enrolment };
  Part part = Part::network;
  std::string name;  // in a backup
  std::string path;

  /// Returns true if only one machine may have the file.
  bool is_identity() const { return part == Part::host_key || part == Part::enrolment; }
};

/// Where a node has such files.
struct MachinePlaces {
  std::string root;        // empty, except in tests
  std::string data_dir;    // node.data_dir
  bool appliance = false;  // other machines have only the enrolment
};

/// Returns the files that exist.
std::vector<MachineFile> machine_files(const MachinePlaces& places);
/// Returns the file with this name, which need not exist; nullopt if such a machine cannot have it.
std::optional<MachineFile> machine_file(const MachinePlaces& places, const std::string& name);

Result<std::string> read_machine_file(const MachinePlaces& places, const MachineFile& file);
/// Replaces the file durably. The lists of SSH keys are merged instead: no key is lost, and no removed one returns.
Result<> write_machine_file(const MachinePlaces& places, const MachineFile& file, const std::string& bytes);

}  // namespace ph::host

// The configuration of a node with the files that it names, for `posthouse backup` and `posthouse restore`.
//
// Entries of the archive: posthouse.toml; files/N for each file; machine/NAME for the other settings
// (host/inventory/inventory.h); records/N (records.h). It has no spools, cursors and
// sessions, and no node id: receivers would take the events of the restored node for repetitions.
//
// Only files in the directory of the configuration belong to a backup, because a restore writes them as root. The
// private keys of the node belong to it only if they are requested; a certificate without its key is of no use and is
// left out, too.
#pragma once

#include <boost/json.hpp>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/settings/settings.h"
#include "host/inventory/file_set.h"
#include "host/inventory/inventory.h"

namespace ph::host {

struct BackupFile {
  std::string path;  // relative to the directory of the configuration
  uint32_t mode = 0640;
  std::string bytes;
};

struct NodeFiles {
  std::string configuration;
  std::vector<BackupFile> files;
  std::vector<std::string> left_out;  // absolute paths, for a note
  std::vector<BackupFile> machine{};  // `path` is MachineFile::name
};

/// Reads the configuration at `path` and its files. Errors: of files, config.* if it is not valid.
Result<NodeFiles> read_node_files(const std::string& path, bool private_keys);
boost::json::object to_json(const NodeFiles& files);
/// Errors: archive.damaged, also for a path that leaves the directory.
Result<NodeFiles> node_files_of(const boost::json::object& document);

/// Returns true if this element of NodeFiles::machine is an SSH host key of an appliance.
bool is_host_key(const BackupFile& saved);
/// Writes NodeFiles::machine. Returns the names of the files that this kind of machine does not have.
Result<std::vector<std::string>> restore_machine_files(const NodeFiles& files, const std::string& data_dir);

/// Adds a key and a certificate for [tls] to `files` if the key does not exist and both belong into `directory`. No
/// peer trusts the certificate, but the node can start. Returns whether it made them.
Result<bool> make_temporary_certificate(const settings::Settings& settings, const std::string& directory,
                                        FileSet& files);

}  // namespace ph::host

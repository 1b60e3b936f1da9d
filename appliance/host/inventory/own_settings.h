// Completes the two kinds of configuration that are not meant to replace a whole file. Their authors do not know the
// machine, and a file without its fixed address and SSH keys would lock the operator out.
//
//   an invitation    keeps [system], node.data_dir and api.socket, unless it has them itself
//   [system] alone   changes the keys that it has, and keeps all others
#pragma once

#include <string>

#include "core/settings/document.h"
#include "host/inventory/file_set.h"

namespace ph::host {

/// Returns the configuration of the bundle, with the machine's own settings of `present` if it is an invitation: it
/// names a manager, and brings a token or the node's key. A text with errors stays as it is, and so keeps its lines.
std::string with_own_settings(const Bundle& bundle, const std::string& present, const std::string& directory);

/// Returns an error if the bundle is an invitation, and the node has another place in a fleet: it is the manager, or
/// a member of another name. A gateway would lose its key, which no rollback brings back. Errors: config.bad_file.
Result<> check_invitation(const Bundle& bundle, const std::string& present, const std::string& directory);

/// Returns true if the text has [system], and no other table.
bool is_only_system(const std::string& text);
/// Returns `present` with the keys of such a text. If they would rename a node whose name is in use, it gets its
/// present name as node.name. `hostname` is the default of that key. Errors: config.bad_file, with the lines of `text`.
Result<std::string> with_system_keys(const std::string& present, const std::string& text, const std::string& hostname);

/// Returns the configuration of a node whose data disk has moved to another machine. That machine keeps its network
/// and its administrators: the result has its [system], except for the node's name and the keys of consumers.
std::string on_other_machine(const std::string& node, const std::string& machine);

/// Returns true if a certificate, events or other members may have the node's name.
bool is_name_in_use(const settings::Value& configuration);

}  // namespace ph::host

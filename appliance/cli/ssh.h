// `posthouse ssh`: the forced command of SSH keys. Administrators get the verbs of the command line, and consumers
// those that read events, but no shell, no file of the gateway and no other configuration or socket.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "cli/node.h"

namespace ph::cli {

void add_ssh_verb(CLI::App& app, int& code);

/// Returns whether `posthouse ssh` started this process.
bool over_ssh();

struct SshConsumer {
  std::string name;  // of its [[system.consumer]]
  std::string socket;
};
/// Returns nullopt unless the key of a consumer started this process.
std::optional<SshConsumer> ssh_consumer();

/// Fails if the key of this SSH connection was removed after its login. `words`: the arguments of the program.
Result<> check_ssh_key(const std::vector<std::string>& words);

/// Removes the verbs and options that the SSH client may not use from the command line, if `posthouse ssh` started this
/// process. Call it after all verbs are defined.
void restrict_to_ssh(CLI::App& app);

}  // namespace ph::cli

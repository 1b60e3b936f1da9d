// The root helper on the command line: its list of actions, and `posthouse helper`.
#pragma once

#include "cli/node.h"
#include "host/helper/helper.h"

namespace ph::cli {

/// Returns all actions that need root. Each file of verbs adds its own ones.
host::HelperActions helper_actions();

/// Performs the action as root (host/helper/helper.h), prints its answer, and returns its exit code.
int perform(const std::string& action, boost::json::object arguments, int body_fd, bool json);
/// Performs the action on the service's node, as root; with `config`, on another node with the rights of this process.
/// `add` adds the actions for a configuration.
host::HelperAnswer perform_for(const std::string& config, void (*add)(host::HelperActions&, const std::string&),
                               const std::string& action, boost::json::object arguments, int body_fd);
/// Prints an answer and returns its exit code. With `json` the document goes to standard output, otherwise the text;
/// the text of a failure goes to standard error.
int print(const host::HelperAnswer& answer, bool json);

/// Adds `posthouse helper`, which systemd starts for each connection to the helper's socket.
void add_helper_verb(CLI::App& app, int& code);

}  // namespace ph::cli

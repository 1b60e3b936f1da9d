// The verbs `posthouse config`: check, reference, and changes of the configuration with numbered revisions.
#pragma once

#include <string>

#include "cli/node.h"
#include "host/helper/helper.h"
#include "host/revisions/config_change.h"

namespace ph::cli {

/// Time for the confirmation of a change that comes from standard input, probably over SSH.
inline constexpr const char* kConfirmDefault = "5m";
/// Reads the value of --confirm; empty: no confirmation is needed. Returns an error text if it is not valid.
std::string read_confirm(const std::string& text, host::ChangeOptions& out);
void add_confirm_options(CLI::App& verb, std::string& confirm, bool& no_confirm);

/// Adds the actions that change posthouse.toml. `file` is another configuration than that of the service, for a process
/// that performs the actions itself; the root helper has no such file.
void add_config_actions(host::HelperActions& actions, const std::string& file = {});

/// `code` gets the exit code of the verb that is called.
void add_config_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

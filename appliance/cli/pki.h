// The verbs of the command line for certificates: pki init, issue and sign at the authority; request, install and show
// on the node.
#pragma once

#include <string>

#include "host/helper/helper.h"

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// Adds the actions on the node's key and certificate; `config` is the configuration of the node.
void add_pki_actions(host::HelperActions& actions, const std::string& config);

/// `code` gets the exit code of the verb that is called.
void add_pki_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

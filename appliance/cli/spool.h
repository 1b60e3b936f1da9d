// The verbs about stored events: spool (list, check, repair) and audit.
#pragma once

#include "host/helper/helper.h"

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_spool_verbs(CLI::App& app, int& code);
/// Adds the action that runs a verb of `spool` for the service's node, whose store administrators may not read.
void add_spool_action(host::HelperActions& actions);

}  // namespace ph::cli

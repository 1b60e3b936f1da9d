// The verbs of the command line about the gateways of a receiver: list, show, forget. They ask the running node.
#pragma once

namespace CLI {  // NOLINT(readability-identifier-naming): the library's name
class App;
}

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_fleet_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

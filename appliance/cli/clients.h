// The verbs of the command line for MQTT sessions: clients list, clients remove. They ask the running node, or work on
// the store of a stopped one.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_clients_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

// `posthouse publish` and `subscribe`: MQTT clients of the broker on this machine. They connect to its Unix socket, so
// they need no password and work with every configuration of listeners and rules.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_message_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

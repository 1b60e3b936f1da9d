// `posthouse ssh`: the forced command of administrators over SSH. They get the verbs of the command line,
// but no shell, no file of the gateway and no other configuration or socket.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

void add_ssh_verb(CLI::App& app, int& code);

/// Removes the verbs and options that administrators may not use from the command line, if `posthouse ssh` started this
/// process. Call it after all verbs are defined.
void restrict_to_ssh(CLI::App& app);

}  // namespace ph::cli

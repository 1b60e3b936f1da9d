// `posthouse status`: the state of the running node, once or again and again, and as a check for monitoring programs.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_status_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

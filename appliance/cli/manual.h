// The manual page and the bash completion, generated from the definition of the command line: a new verb appears in
// both by itself. The installation rules run `posthouse manual` and `posthouse completion bash`.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// Adds the two verbs, which the help does not list.
void add_manual_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

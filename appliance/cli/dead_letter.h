// `posthouse dead-letter`: lists events that a target rejected permanently, sends them again, or removes them. Works on
// a running node, and on the files of a stopped one.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// Returns the group of verbs. `code` gets the exit code of the verb that is called.
CLI::App* add_dead_letter_verbs(CLI::App& under, int& code);

}  // namespace ph::cli

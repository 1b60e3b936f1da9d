// The verb `journal`: the machine's journal as events.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `code` gets the exit code of the verb.
void add_journal_verb(CLI::App& app, int& code);

}  // namespace ph::cli

// `posthouse config check`, `init`, `reference` and `show`: the verbs that read configurations and change nothing.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `config`: the group of all verbs about configurations. `code` gets the exit code of the verb that is called.
void add_config_readers(CLI::App& config, int& code);

}  // namespace ph::cli

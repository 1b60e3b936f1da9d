// Verbs that look at a running node: `tap`, `trace`, `selftest` and `log level`.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

void add_probe_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

// `posthouse top`: a live view of links, queues, rates and alarms, also over SSH. It uses the alternate screen of the
// terminal, and restores the terminal when it ends, is interrupted or stopped.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

void add_top_verb(CLI::App& app, int& code);

}  // namespace ph::cli

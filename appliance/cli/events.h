// The verbs of `posthouse events`, with which consumers take stored events out of a node (docs/consumers.md).
#pragma once

namespace CLI {  // NOLINT(readability-identifier-naming): the library's name
class App;
}

namespace ph::cli {

void add_events_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

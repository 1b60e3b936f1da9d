// `posthouse route explain`: the routes of a configuration, and the one that a sample takes. Works offline.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

void add_route_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

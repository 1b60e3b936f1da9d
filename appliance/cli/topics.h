// The verbs about topics of the MQTT broker: subscriptions list; topics list; retained list, show, remove.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_topic_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

// The verbs that manage access to the broker: users, acl, ban. They send requests to the running node.
#pragma once

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_access_verbs(CLI::App& app, int& code);

}  // namespace ph::cli

// The verb support.
#pragma once

#include <string>

#include "host/helper/helper.h"

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// Adds the action that describes the machine, for the configuration at `config`; empty: that of the service.
void add_support_actions(host::HelperActions& actions, const std::string& config);
void add_support_verb(CLI::App& app, int& code);

}  // namespace ph::cli

// `posthouse system set-time`, for an appliance without a time server.
#pragma once

#include "host/helper/helper.h"

namespace CLI {  // NOLINT(readability-identifier-naming): the library's name
class App;
}

namespace ph::cli {

void add_time_action(host::HelperActions& actions);
/// Adds the verb to the group `system`.
void add_time_verb(CLI::App& system, int& code);

}  // namespace ph::cli

// The verbs `posthouse image` and `posthouse health`: updates of the appliance.
#pragma once

#include <string>

#include "cli/node.h"
#include "host/helper/helper.h"

namespace ph::cli {

void add_image_verbs(CLI::App& app, int& code);

/// Returns the effects on the configuration of the service if this version starts next.
host::HelperAnswer preview_boot(const std::string& version);

}  // namespace ph::cli

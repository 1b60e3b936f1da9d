// `posthouse system keys | add-key | remove-key`: the SSH keys of administrators. Each change applies at once.
#pragma once

#include "cli/node.h"
#include "host/helper/helper.h"

namespace ph::cli {

void add_key_verbs(CLI::App& system, int& code);

// The actions. They require the appliance.
host::HelperAnswer list_admin_keys(const host::HelperRequest& request);
host::HelperAnswer add_admin_key(const host::HelperRequest& request);
host::HelperAnswer remove_admin_key(const host::HelperRequest& request);

}  // namespace ph::cli

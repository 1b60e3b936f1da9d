// The unprivileged half of `posthouse image update`: reads the update, and sends the parts that neither slot has to
// the root helper.
#pragma once

#include <string>

#include "host/helper/helper.h"

namespace ph::update {

struct SendOptions {
  uint64_t rate = 0;  // bytes per second; 0: no limit
  bool allow_downgrade = false;
  bool reboot = false;
};

/// Installs the update at `place`: a whole or small file, "-" or an address.
host::HelperAnswer send_update(const host::HelperActions& actions, const std::string& place,
                               const SendOptions& options);

}  // namespace ph::update

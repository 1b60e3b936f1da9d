#include "host/inventory/configured_system.h"

#include "host/inventory/inventory.h"
#include "io/config_file.h"

namespace ph::host {

settings::System configured_system() {
  return settings::parse_system(io::read_config_text(std::string(kConfiguration)).value_or(""))
      .value_or(settings::System{});
}

}  // namespace ph::host

#include "daemon/fleet_devices.h"

#include "base/join.h"
#include "core/settings/fleet.h"
#include "host/fleet/plan_files.h"
#include "io/tls/fleet_keys.h"
#include "io/tls/sealed_box.h"
#include "service/fleet/device_api.h"
#include "service/fleet/device_list.h"
#include "service/fleet/rollout_api.h"

namespace ph {

FleetDevices::FleetDevices(const FleetParts& parts, fleet::MemberHost& host, const fleet::Enrolments& enrolments,
                           const std::function<const settings::Fleet&()>& options)
    : parts_(parts),
      options_(options),
      desk_({parts.assembly.storage().tables(), parts.assembly.storage().gateways(), parts.jobs,
             [options] { return options().manager.has_value(); },
             [&enrolments](const std::string& gateway) { return enrolments.is_revoked(gateway); },
             [options]() -> fleet::DeviceDesk::Parts::Reseal { return std::bind_front(host::reseal_for, options()); }}),
      member_(parts.assembly.storage().tables(), parts.ports.crypto, parts.jobs,
              [&host](link::Ask ask, link::OnAnswer done) {
                host.ask(std::move(ask), fleet::Way::link, std::move(done));
              }) {
  parts.assembly.access().on_visit = std::bind_front(&fleet::MemberDevices::visited, &member_);
}

void FleetDevices::configure() {
  const settings::Settings& used = parts_.in_use();
  const std::string key_file = used.tls ? used.tls->key : "";
  const auto open = [key_file, name = used.node.name](ByteView box) -> Result<std::string> {
    PH_ASSIGN(const std::string key, io::read_private_key(key_file));
    return io::open_box(key, box, name);
  };
  const Duration poll = settings::idle_poll(used);
  member_.configure({.trust = {used.node.name, fleet::digest_of(parts_.ports.crypto, join_texts(used.fleet.keys)),
                               fleet::plan_verifier(parts_.ports.crypto, used.fleet.keys), open},
                     .enabled = !used.fleet.upstream.empty() && used.fleet.allows("config"),
                     .poll = poll,
                     .metered = poll != used.fleet.poll});
}

void FleetDevices::tick() {
  desk_.tick();
  member_.tick();
}

std::string FleetDevices::metrics() const {
  return fleet::device_metrics(desk_);
}

void FleetDevices::add_routes(http::Router& router) {
  // In a cluster, the manager can be another node.
  const auto has_manager = [this] {
    const settings::Fleet& written = parts_.in_use().fleet;
    return options_().manager ||
           (!written.manager && written.upstream.empty() && parts_.assembly.storage().tables().shared());
  };
  fleet::add_device_routes(router,
                           {desk_, parts_.ports.crypto, [this] { return parts_.in_use().fleet.keys; }, has_manager});
}

}  // namespace ph

#include "host/system/guest_network_files.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/number_text.h"
#include "host/system/networkd_files.h"

namespace ph::host {
namespace {

constexpr std::string_view kFromHypervisor =
    "# Written by posthouse from the settings of the hypervisor; changes are overwritten.\n";

/// Returns N for a card that has only the name "ethN".
std::optional<size_t> card_number(const NetworkDevice& device) {
  if (device.kind != NetworkDevice::Kind::card || !device.mac.empty() || !device.name.starts_with("eth")) return {};
  return parse_number<size_t>(std::string_view(device.name).substr(3));
}

}  // namespace

bool needs_card_order(const GuestNetwork& network) {
  return std::ranges::any_of(network.devices, [](const NetworkDevice& d) { return card_number(d).has_value(); });
}

std::vector<SystemFile> guest_network_files(const GuestNetwork& network, const settings::System& system,
                                            const std::vector<std::string>& cards) {
  std::vector<SystemFile> out;
  if (!system.interfaces.empty()) return out;
  for (size_t i = 0; i < network.devices.size(); ++i) {
    NetworkDevice device = network.devices[i];
    if (const auto n = card_number(device); n && *n < cards.size() && std::ranges::count(cards, device.name) == 0)
      device.name = cards[*n];
    const std::string path = fmt::format("{}/30-posthouse-hypervisor-{:02}", kNetworkDirectory, i);
    if (device.kind != NetworkDevice::Kind::card)
      out.push_back({path + ".netdev", std::string(kFromHypervisor) + netdev_text(device)});
    out.push_back({path + ".network", std::string(kFromHypervisor) + network_text(device, network.devices, system)});
  }
  return out;
}

}  // namespace ph::host

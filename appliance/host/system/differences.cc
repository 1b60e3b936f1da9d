#include "host/system/differences.h"

#include <fmt/core.h>
#include <net/if.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <ranges>

#include "base/join.h"
#include "base/number_text.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "host/helper/durable_file.h"
#include "host/system/places.h"
#include "host/system/running_routes.h"

namespace ph::host {
namespace {

constexpr size_t kFactMax = 64UL * 1024;
constexpr size_t kRouteTableMax = 4UL << 20;
constexpr size_t kFaultShown = 400;
constexpr const char* kUsedNameServers = "/run/systemd/resolve/resolv.conf";

/// Returns null if the machine has no such device.
const RunningLink* link_of(const NetworkDevice& device, const std::map<std::string, std::string>& renamed,
                           const RunningMachine& machine) {
  std::string name = renamed.contains(device.name) ? renamed.at(device.name) : device.name;
  if (device.name.empty())
    for (const auto& [card, mac] : machine.cards.present)
      if (mac == device.mac) name = card;
  const auto found = machine.links.find(name);
  return found == machine.links.end() ? nullptr : &found->second;
}

/// Returns an empty text if the link has its settings.
std::string link_difference(const NetworkDevice& device, const RunningLink& link) {
  if (!link.carrier) return {};  // networkd assigns addresses only with a carrier, and a cable is no setting
  for (const security::Network& address : device.addresses) {
    const std::string wanted = security::to_string(address);
    const auto is_wanted = [&](const std::string& text) {
      const auto own = security::parse_network(text);
      return own && security::to_string(*own) == wanted;
    };
    if (std::ranges::none_of(link.addresses, is_wanted)) return "it lacks the address " + wanted;
  }
  for (const NetworkRoute& route : device.routes) {
    const auto is_wanted = [&](const NetworkRoute& own) {
      return own.to.prefix == route.to.prefix && own.to.contains(route.to.base) && own.via == route.via;
    };
    if (std::ranges::none_of(link.routes, is_wanted))
      return fmt::format("it lacks the route to {}{}", security::to_string(route.to),
                         route.via ? " via " + route.via->to_string() : "");
  }
  if (device.mtu && *device.mtu != link.mtu) return fmt::format("its MTU is {} instead of {}", link.mtu, *device.mtu);
  return {};
}

std::vector<security::Address> used_name_servers() {
  constexpr std::string_view key = "nameserver ";
  const std::string text = read_file(kUsedNameServers, kFactMax).value_or("");
  std::vector<security::Address> out;
  for (std::string_view rest = text; !rest.empty();)
    if (const std::string_view line = take_line(rest); line.starts_with(key))
      if (const auto address = security::parse_address(line.substr(key.size()))) out.push_back(*address);
  return out;
}

}  // namespace

MachineDifferences absent_cards(const settings::System& system, const RunningMachine& machine) {
  const auto renamed = renamed_cards(system, machine.cards);
  const auto keys = std::views::keys(machine.cards.present);
  const std::vector<std::string> names(keys.begin(), keys.end());
  MachineDifferences out;
  for (const NetworkDevice& device : configured_devices(system))
    if (device.kind == NetworkDevice::Kind::card && !link_of(device, renamed, machine))
      out["interface " + device.id] =
          "its card is absent; the machine has " + (names.empty() ? "none" : join_texts(names));
  return out;
}

MachineDifferences compare_machine(const settings::System& system, const RunningMachine& machine) {
  const auto renamed = renamed_cards(system, machine.cards);
  MachineDifferences out = absent_cards(system, machine);
  for (const NetworkDevice& device : configured_devices(system)) {
    const RunningLink* const link = link_of(device, renamed, machine);
    const std::string text = link ? link_difference(device, *link) : "it was not created";
    if (!text.empty()) out.emplace("interface " + device.id, text);
  }
  for (const std::string& server : system.dns) {
    const auto address = security::parse_address(server.substr(0, server.find('#')));
    if (address && std::ranges::count(machine.name_servers, *address) == 0)
      out["name server " + server] = "the machine does not use it";
  }
  if (!machine.apply_fault.empty())
    out["system"] = "the settings were applied only in part: " + printable(machine.apply_fault.substr(0, kFaultShown));
  return out;
}

RunningMachine read_running_machine(const settings::System& system) {
  RunningMachine out{
      read_card_facts(""), {}, read_file(std::string(kApplyFault), kFactMax).value_or(""), used_name_servers()};
  std::error_code missing;
  for (const auto& entry : std::filesystem::directory_iterator("/sys/class/net", missing)) {
    const auto number = [&](const char* file) {
      const std::string text = read_file(entry.path() / file, kFactMax).value_or("");
      return parse_number<uint32_t>(text.substr(0, text.find('\n'))).value_or(0);
    };
    out.links[entry.path().filename()] = {number("carrier") == 1, number("mtu"), {}};
  }
  for (auto& [name, address] : own_addresses()) out.links[name].addresses.push_back(std::move(address));
  for (auto& [name, routes] : parse_running_routes(read_file("/proc/net/route", kRouteTableMax).value_or(""),
                                                   read_file("/proc/net/ipv6_route", kRouteTableMax).value_or("")))
    out.links[name].routes = std::move(routes);
  // networkd also matches the alternative names of a card, such as enp0s18 for ens18.
  for (const NetworkDevice& device : configured_devices(system)) {
    std::array<char, IF_NAMESIZE> name{};
    if (!out.links.contains(device.name) && ::if_indextoname(::if_nametoindex(device.name.c_str()), name.data()))
      out.links[device.name] = out.links[name.data()];
  }
  return out;
}

void DifferenceWatch::sample(const std::optional<settings::System>& configured, Instant now) {
  if (sampled_ && now - *sampled_ < kInterval) return;
  sampled_ = now;
  const settings::System system = configured.value_or(settings::System{});
  const MachineDifferences present = compare_machine(system, read_running_machine(system));
  lasting_ = present;
  std::erase_if(lasting_, [this](const auto& one) { return !previous_.contains(one.first); });
  previous_ = present;
}

}  // namespace ph::host

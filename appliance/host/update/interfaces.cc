#include "host/update/interfaces.h"

#include <fmt/core.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/json.hpp>
#include <memory>
#include <set>

#include "base/log.h"
#include "host/helper/durable_file.h"
#include "host/update/versions.h"

namespace ph::update {
namespace {

constexpr ErrorCode kInterfaceLost{"update.interface_lost"};
constexpr const char* kInterfacesFile = "/interfaces.json";
constexpr size_t kInterfacesFileMax = 64 * 1024;
constexpr std::array<std::string_view, 4> kLinkStateNames = {"present", "carrier", "address", "ipv4"};
constexpr std::array<std::string_view, 3> kLinkStateLacks = {"has no carrier", "has no address", "has no IPv4 address"};
/// No device has a name with a space, so any one can take its place.
constexpr const char* kSomeInterface = "an interface";

LinkState state_of_link(const ifaddrs& entry) {
  if (!(entry.ifa_flags & IFF_RUNNING)) return LinkState::present;
  const int family = entry.ifa_addr ? entry.ifa_addr->sa_family : AF_UNSPEC;
  if (family == AF_INET) return LinkState::ipv4;
  const bool global =
      family == AF_INET6 && !IN6_IS_ADDR_LINKLOCAL(&reinterpret_cast<const sockaddr_in6*>(entry.ifa_addr)->sin6_addr);
  return global ? LinkState::address : LinkState::carrier;
}

std::string string_below(const boost::json::value& root, std::string_view pointer) {
  boost::system::error_code missing;
  const boost::json::value* value = root.find_pointer(pointer, missing);
  return value && value->is_string() ? std::string(value->get_string()) : std::string();
}

void store_interfaces(const Machine& machine, const std::string& version, const LinkStates& states) {
  boost::json::object interfaces;
  for (const auto& [name, state] : states) interfaces[name] = kLinkStateNames[static_cast<size_t>(state)];
  const std::string text =
      boost::json::serialize(boost::json::object{{"version", version}, {"interfaces", interfaces}});
  if (auto saved = host::replace_file(machine.state + kInterfacesFile, text, {0644, ::geteuid(), ::getegid()}); !saved)
    log_warn("interfaces_not_saved", {{"error", saved.error().to_string()}});
}

}  // namespace

LinkStates present_interfaces() {
  LinkStates out;
  ifaddrs* list = nullptr;
  if (::getifaddrs(&list) != 0) return out;
  const std::unique_ptr<ifaddrs, decltype(&::freeifaddrs)> owner(list, &::freeifaddrs);
  for (const ifaddrs* entry = list; entry; entry = entry->ifa_next)
    if (!(entry->ifa_flags & IFF_LOOPBACK))
      out[entry->ifa_name] = std::max(out[entry->ifa_name], state_of_link(*entry));
  return out;
}

void record_interfaces(const Machine& machine) {
  if (!Versions::load(machine.state).is(machine.root_hash, VersionState::good)) return;
  LinkStates states = present_interfaces();
  // A carrier alone is of use only in a bond. Azure adds and removes other such devices at any time.
  std::erase_if(states, [](const auto& one) {
    const bool bonded = ::access(("/sys/class/net/" + one.first + "/bonding_slave").c_str(), F_OK) == 0;
    return one.second < (bonded ? LinkState::carrier : LinkState::address);
  });
  store_interfaces(machine, machine.version, states);
}

LinkStates previous_interfaces(const Machine& machine, const std::string& previous) {
  boost::system::error_code failed;
  const auto record =
      boost::json::parse(host::read_file(machine.state + kInterfacesFile, kInterfacesFileMax).value_or(""), failed);
  const boost::json::value* interfaces = record.find_pointer("/interfaces", failed);
  // The update has most likely arrived over some interface.
  if (string_below(record, "/version") != previous || !interfaces || !interfaces->is_object())
    return {{kSomeInterface, LinkState::address}};
  LinkStates out;
  for (const auto& entry : interfaces->get_object())
    for (size_t state = 0; state < kLinkStateNames.size(); ++state)
      if (string_below(entry.value(), "") == kLinkStateNames[state]) out[entry.key()] = static_cast<LinkState>(state);
  return out;
}

void forget_interfaces(const Machine& machine) {
  if (auto removed = host::remove_file(machine.state + kInterfacesFile); !removed)
    log_warn("interfaces_not_saved", {{"error", removed.error().to_string()}});
}

Result<> check_interfaces(const LinkStates& before, const LinkStates& now) {
  // A new kernel may rename a card, and some modems have a new name at each start.
  std::multiset<LinkState> renamed;
  for (const auto& [name, state] : now)
    if (!before.contains(name)) renamed.insert(state);
  for (const auto& [name, needed] : before) {
    const auto found = now.find(name);
    if (found != now.end() && found->second >= needed) continue;
    if (const auto other = renamed.lower_bound(needed); found == now.end() && other != renamed.end()) {
      renamed.erase(other);
      continue;
    }
    return fail(kInterfaceLost,
                fmt::format("{} worked before the update, and {}", name,
                            found == now.end() ? "is missing" : kLinkStateLacks[static_cast<size_t>(found->second)]));
  }
  return {};
}

}  // namespace ph::update

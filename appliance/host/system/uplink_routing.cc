#include "host/system/uplink_routing.h"

#include <fmt/core.h>
#include <net/if.h>

#include <algorithm>
#include <cstdlib>
#include <sstream>

#include "base/join.h"
#include "codec/json/read.h"
#include "host/helper/command.h"

namespace ph::host {
namespace {

// The rules precede that of the main table, 32766.
constexpr uint32_t kNearRule = 32000, kSourceRule = 32001, kUplinkRule = 32002;
constexpr uint32_t kUplinkTables = 32000;         // plus the index of the interface
constexpr std::string_view kOwnProtocol = "112";  // marks these rules and routes; no routing daemon has this number
// Numbers of linux/rtnetlink.h, as `ip -Numeric` prints them.
constexpr std::string_view kMainTable = "254", kLocalRoute = "2";
constexpr uint16_t kEphemeralPortMin = 32768;

Result<boost::json::array> ip_rows(std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"ip", "-json", "-Numeric", "-details"});
  PH_ASSIGN(const std::string text, run_checked(arguments));
  boost::json::value rows = parse_json(text);
  if (!rows.is_array()) return fail(command_errors::failed, "ip has printed no list");
  return std::move(rows.get_array());
}

/// Returns a string, or the JSON of another value; empty if the row lacks it.
std::string ip_field(const boost::json::value& row, std::string_view pointer) {
  boost::system::error_code missing;
  const boost::json::value* value = row.find_pointer(pointer, missing);
  if (!value) return {};
  return value->is_string() ? std::string(value->get_string()) : boost::json::serialize(*value);
}

std::string next_hop_of(const boost::json::value& route) {
  const std::string via = ip_field(route, "/gateway"), device = ip_field(route, "/dev");
  return via.empty() ? "dev " + device : fmt::format("via {} dev {} onlink", via, device);
}

template <class Priority, class Table>
std::string rule_text(const Priority& priority, std::string_view from, const Table& table) {
  const bool main = fmt::format("{}", table) == kMainTable;
  return fmt::format("priority {} from {} table {}{}", priority, from, table, main ? " suppress_prefixlength 0" : "");
}

/// Returns a line for `ip -batch` with each item that `except` lacks.
std::string batch_lines(std::string_view command, const std::set<std::string>& items,
                        const std::set<std::string>& except) {
  std::string out;
  for (const std::string& item : items)
    if (!except.contains(item)) out += fmt::format("{} {} protocol {}\n", command, item, kOwnProtocol);
  return out;
}

std::string source_filter(const std::string& address) {
  return address.contains(':') ? "src [" + address + "]" : "src " + address;
}

}  // namespace

std::string in_socket_filter(const security::Address& address) {
  return address.is_v4() ? address.to_string() : "[" + address.to_string() + "]";
}

Result<UplinkRouting> UplinkRouting::read() {
  UplinkRouting out;
  for (Family& family : out.families_) {
    PH_TRY(read_routes(family));
    PH_TRY(out.read_rules(family));
  }
  return out;
}

Result<> UplinkRouting::read_routes(Family& family) {
  PH_ASSIGN(const boost::json::array rows, ip_rows({family.option, "route", "show", "table", "all"}));
  for (const boost::json::value& row : rows) {
    const std::string to = ip_field(row, "/dst"), device = ip_field(row, "/dev"), table = ip_field(row, "/table");
    const bool local = ip_field(row, "/type") == kLocalRoute;
    if (ip_field(row, "/protocol") == kOwnProtocol) {
      family.routes.insert(fmt::format("default {} table {}", next_hop_of(row), table));
    } else if (const auto network = security::parse_network(to)) {
      if (local || table == kMainTable) family.near.push_back(*network);
      if (local && network->prefix == 128 && !to.starts_with("fe80:")) family.addresses.emplace(device, to);
    } else if (table == kMainTable && device != "lo" && !ip_field(row, "/flags").contains("linkdown")) {
      // The kernel lists the route with the lowest metric first.
      const auto metric = static_cast<uint32_t>(std::strtoul(ip_field(row, "/metric").c_str(), nullptr, 10));
      if (const unsigned index = ::if_nametoindex(device.c_str()))
        family.gateways.emplace(device, Gateway{next_hop_of(row), metric, kUplinkTables + index});
    }
  }
  return {};
}

Result<> UplinkRouting::read_rules(Family& family) {
  PH_ASSIGN(const boost::json::array rows, ip_rows({family.option, "rule", "show"}));
  for (const boost::json::value& row : rows)
    if (ip_field(row, "/protocol") == kOwnProtocol)
      family.rules.insert(rule_text(ip_field(row, "/priority"), ip_field(row, "/src"), ip_field(row, "/table")));
  for (const auto& [name, gateway] : family.gateways)
    if (family.rules.contains(rule_text(kUplinkRule, "all", gateway.table))) selected_ = name;
  return {};
}

UplinkMetrics UplinkRouting::uplinks() const {
  UplinkMetrics out;
  for (const Family& family : families_)
    for (const auto& [name, gateway] : family.gateways) out.emplace(name, gateway.metric);
  return out;
}

bool UplinkRouting::needs_uplink(const security::Address& address) const {
  return std::ranges::none_of(family_of(address).near, [&](const auto& network) { return network.contains(address); });
}

bool UplinkRouting::leads_to(const std::string& uplink, const security::Address& address) const {
  return family_of(address).gateways.contains(uplink);
}

std::string UplinkRouting::sockets_of(const std::string& uplink) const {
  std::vector<std::string> sources;
  for (const Family& family : families_)
    for (const auto& [name, address] : family.addresses)
      if (name == uplink) sources.push_back(source_filter(address));
  return join_texts(sources, " or ");
}

Result<> UplinkRouting::select(const std::string& active) const {
  Result<> out;
  for (const Family& family : families_) {
    std::set<std::string> routes, rules;
    for (const auto& [name, gateway] : family.gateways) {
      if (active.empty()) break;
      routes.insert(fmt::format("default {} table {}", gateway.next_hop, gateway.table));
      rules.insert(rule_text(kNearRule, "all", kMainTable));
      for (auto [own, end] = family.addresses.equal_range(name); own != end; ++own)
        rules.insert(rule_text(kSourceRule, own->second, gateway.table));
      if (name == active) rules.insert(rule_text(kUplinkRule, "all", gateway.table));
    }
    // In this order, no default route hides the routes to near networks at any moment.
    const std::string batch =
        batch_lines("route delete", family.routes, routes) + batch_lines("rule add", rules, family.rules) +
        batch_lines("route replace", routes, family.routes) + batch_lines("rule delete", family.rules, rules);
    if (batch.empty()) continue;
    if (auto done = run_checked({"ip", family.option, "-batch", "-"}, {.input = batch}); !done)
      out = std::unexpected(done.error());
  }
  return out;
}

Result<> UplinkRouting::reset_other_connections(const std::string& active) const {
  for (const Family& family : families_) {
    std::vector<std::string> sources;
    for (const auto& [name, address] : family.addresses)
      if (name != active && family.gateways.contains(name)) sources.push_back(source_filter(address));
    if (sources.empty() || !family.gateways.contains(active)) continue;
    std::string filter = fmt::format("( {} ) and sport >= :{}", join_texts(sources, " or "), kEphemeralPortMin);
    for (const security::Network& near : family.near)
      filter += near.base.is_v4() ? fmt::format(" and not dst {}/{}", near.base.to_string(), near.prefix - 96)
                                  : fmt::format(" and not dst [{}/{}]", near.base.to_string(), near.prefix);
    // A listener may have a port in the range of outgoing connections.
    PH_ASSIGN(const std::string listeners, run_checked({"ss", "-Htn", "state", "listening"}));
    std::istringstream words(listeners);
    for (std::string queued, backlog, own, peer; words >> queued >> backlog >> own >> peer;)
      filter += " and sport != :" + own.substr(own.rfind(':') + 1);
    PH_TRY(run_checked({"ss", family.option, "-Htn", "--kill", "state", "established", filter}));
  }
  return {};
}

}  // namespace ph::host

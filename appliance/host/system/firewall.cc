#include "host/system/firewall.h"

#include <algorithm>
#include <optional>
#include <set>
#include <vector>

#include "core/security/address.h"
#include "core/settings/address.h"
#include "core/settings/inputs.h"
#include "host/helper/command.h"

namespace ph::host {
namespace {

using Sources = std::optional<std::set<std::string>>;  // nullopt: all addresses

struct Opening {
  std::string purpose;
  std::string address;  // empty: every address of the machine
  uint16_t port = 0;
  Sources sources;
  bool datagrams = false;
};

void open_port(std::string purpose, const std::string& bind, std::vector<Opening>& out, Sources sources = {},
               bool datagrams = false) {
  const auto at = settings::parse_host_port(bind, true);
  if (!at || at->is_loopback() || at->port == 0) return;
  // The addresses behind a host name may change, so its port is open for all addresses.
  const auto address = security::parse_address(at->host);
  const bool every = !address || *address == security::Address{} || *address == security::parse_address("0.0.0.0");
  out.push_back({std::move(purpose), every ? "" : at->host.substr(0, at->host.find('%')), at->port, std::move(sources),
                 datagrams});
}

void add_source(const std::string& host, Sources& to) {
  const std::string address = host.substr(0, host.find('%'));
  if (!address.empty() && !security::parse_address(address)) to.reset();
  if (!address.empty() && to) to->insert(address);
}

void open_cluster(const settings::Settings& settings, const members::Record& record, std::vector<Opening>& out) {
  const settings::Cluster& cluster = settings.cluster;
  const members::Roster roster = record.in_cluster() ? record.roster : members::Roster{};
  Sources metadata(std::in_place), messages(std::in_place), etcd(std::in_place);
  const auto add_node = [&](const std::string& host, bool is_member, bool is_core) {
    add_source(host, metadata);
    if (is_member) add_source(host, messages);
    if (is_core) add_source(host, etcd);
  };
  for (const members::Member& m : roster.members) add_node(m.address.host, true, m.ticket != 0);
  for (const std::string& text : cluster.seeds) {
    const auto seed = settings::parse_cluster_peer(text).value_or(settings::ClusterPeer{});
    const members::Member* const member = roster.find(seed.name);
    add_node(seed.address.host, member != nullptr, member && member->ticket != 0);
  }
  for (const std::string& text : cluster.peers)
    if (const auto node = settings::parse_cluster_peer(text); node && record.phase == members::Phase::alone)
      add_node(node->address.host, true, false);
  for (const std::string& host : roster.former_hosts) add_source(host, metadata);
  if (!roster.invitations.empty()) metadata.reset();
  open_port("cluster metadata", cluster.bind, out, metadata);
  open_port("cluster messages", cluster.messages_address(), out, messages);
  if (cluster.runs_etcd()) open_port("cluster etcd", cluster.store_address(), out, etcd);
}

std::string rules_of(const Opening& o) {
  const auto family = [](const std::string& address) { return std::string(address.contains(':') ? "ip6" : "ip"); };
  const std::string rest = (o.address.empty() ? "" : family(o.address) + " daddr " + o.address + " ") +
                           (o.datagrams ? "udp" : "tcp") + " dport " + std::to_string(o.port) + " accept comment \"" +
                           o.purpose + "\"\n";
  if (!o.sources) return "    " + rest;
  std::string out;
  for (const char* wanted : {"ip", "ip6"}) {
    std::string set;
    for (const std::string& source : *o.sources)
      if (family(source) == wanted) set += (set.empty() ? "" : ", ") + source;
    if (!set.empty() && (o.address.empty() || family(o.address) == wanted))
      out.append("    ").append(wanted).append(" saddr { ").append(set).append(" } ").append(rest);
  }
  return out;
}

std::vector<Opening> openings(const settings::Settings& settings, const members::Record& membership) {
  std::vector<Opening> out;
  for (const settings::Listener& l : settings.listeners) open_port("listener", l.bind, out);
  for (const settings::InputAddress& input : settings::input_addresses(settings))
    open_port(std::string(input.protocol), input.address, out, {}, input.datagrams);
  if (settings.cluster.enabled()) open_cluster(settings, membership, out);
  open_port("API", settings.api.bind, out);
  return out;
}

std::string port_list(const std::vector<Opening>& openings, bool datagrams) {
  std::set<uint16_t> ports;
  for (const Opening& o : openings)
    if (o.datagrams == datagrams) ports.insert(o.port);
  std::string out;
  for (const uint16_t port : ports) out += (out.empty() ? "" : ", ") + std::to_string(port);
  return out;
}

/// Text that begins a table anew, whether or not it exists: declaring it first makes `delete` valid.
std::string renewed(std::string_view table) {
  const std::string name = "table inet " + std::string(table);
  return name + "\ndelete " + name + "\n";
}

/// The rules that every ruleset has; `openings` follow them.
std::string input_chain(const std::string& openings) {
  return "  chain input {\n"
         "    type filter hook input priority filter; policy drop;\n"
         "    ct state established,related accept\n"
         "    iifname \"lo\" accept\n"
         "    meta l4proto { icmp, icmpv6 } accept\n"
         "    udp dport { 68, 546 } accept comment \"DHCP\"\n"
         "    tcp dport 22 accept comment \"SSH\"\n" +
         openings +
         "  }\n"
         "  chain forward {\n"
         "    type filter hook forward priority filter; policy drop;\n"
         "  }\n";
}

Result<> load(const std::string& ruleset) {
  PH_TRY(run_checked({"nft", "-f", "-"}, {.input = ruleset}));
  return {};
}

}  // namespace

std::string firewall_ruleset(const settings::Settings& settings, const members::Record& membership) {
  const std::vector<Opening> list = openings(settings, membership);
  std::string rules;
  for (const Opening& o : list) rules += rules_of(o);
  const std::string set = port_list(list, false), datagram_set = port_list(list, true);
  std::string out = renewed(kFirewallTable) + "table inet " + std::string(kFirewallTable) + " {\n";
  if (!set.empty())
    out += "  chain untracked_in {\n    type filter hook prerouting priority raw; policy accept;\n    tcp dport { " +
           set +
           " } notrack\n  }\n"
           "  chain untracked_out {\n    type filter hook output priority raw; policy accept;\n    tcp sport { " +
           set + " } notrack\n  }\n";
  if (!datagram_set.empty())
    out +=
        "  chain untracked_datagrams {\n    type filter hook prerouting priority raw; policy accept;\n    udp dport "
        "{ " +
        datagram_set + " } notrack\n  }\n";
  return out + input_chain(rules) + "}\n" + renewed(kClosedTable);
}

std::string closed_ruleset() {
  return renewed(kClosedTable) + "table inet " + std::string(kClosedTable) + " {\n" + input_chain("") + "}\n";
}

std::expected<void, FirewallFailure> load_firewall(const std::string& ruleset) {
  auto loaded = load(ruleset);
  if (loaded) return {};
  FirewallFailure failure{std::move(loaded.error()), false};
  for (std::string_view table : {kFirewallTable, kClosedTable})
    failure.closed = failure.closed || run_checked({"nft", "list", "table", "inet", std::string(table)}).has_value();
  if (!failure.closed) failure.closed = load(closed_ruleset()).has_value();
  return std::unexpected(std::move(failure));
}

}  // namespace ph::host

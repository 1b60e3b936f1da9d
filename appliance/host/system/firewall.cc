#include "host/system/firewall.h"

#include <algorithm>
#include <vector>

#include "core/security/address.h"
#include "core/settings/address.h"
#include "host/helper/command.h"

namespace ph::host {
namespace {

struct Opening {
  std::string purpose;
  std::string address;  // empty: every address of the machine
  uint16_t port = 0;
};

void open_port(std::string purpose, const std::string& bind, std::vector<Opening>& out) {
  const auto at = settings::parse_host_port(bind, true);
  if (!at || at->is_loopback() || at->port == 0) return;
  // The addresses behind a host name may change, so its port is open for all addresses.
  const auto address = security::parse_address(at->host);
  const bool every = !address || *address == security::Address{} || *address == security::parse_address("0.0.0.0");
  out.push_back({std::move(purpose), every ? "" : at->host.substr(0, at->host.find('%')), at->port});
}

std::vector<Opening> openings(const settings::Settings& settings) {
  std::vector<Opening> out;
  for (const settings::Listener& l : settings.listeners) open_port("listener", l.bind, out);
  if (settings.receiver) {
    open_port("link", settings.receiver->link, out);
    open_port("LSD", settings.receiver->lsd, out);
  }
  if (settings.cluster.enabled()) {
    open_port("cluster metadata", settings.cluster.bind, out);
    open_port("cluster messages", settings.cluster.messages_address(), out);
  }
  open_port("API", settings.api.bind, out);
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

std::string firewall_ruleset(const settings::Settings& settings) {
  const std::vector<Opening> list = openings(settings);
  std::string rules;
  std::vector<uint16_t> ports;
  for (const Opening& o : list) {
    const std::string family = o.address.find(':') == o.address.npos ? "ip" : "ip6";
    rules += "    " + (o.address.empty() ? "" : family + " daddr " + o.address + " ") + "tcp dport " +
             std::to_string(o.port) + " accept comment \"" + o.purpose + "\"\n";
    ports.push_back(o.port);
  }
  std::ranges::sort(ports);
  ports.erase(std::ranges::unique(ports).begin(), ports.end());
  std::string set;
  for (uint16_t port : ports) set += (set.empty() ? "" : ", ") + std::to_string(port);
  std::string out = renewed(kFirewallTable) + "table inet " + std::string(kFirewallTable) + " {\n";
  if (!set.empty())
    out += "  chain untracked_in {\n    type filter hook prerouting priority raw; policy accept;\n    tcp dport { " +
           set +
           " } notrack\n  }\n"
           "  chain untracked_out {\n    type filter hook output priority raw; policy accept;\n    tcp sport { " +
           set + " } notrack\n  }\n";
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

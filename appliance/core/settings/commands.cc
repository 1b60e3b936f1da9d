#include "core/settings/commands.h"

#include <algorithm>
#include <array>
#include <string>

#include "base/fill_template.h"
#include "base/name.h"
#include "core/link/command_grant.h"
#include "core/settings/key.h"
#include "core/settings/topic_template.h"

namespace ph::settings {
namespace {

/// `node` is null for a grant, which has no {site}: a certificate does not prove one.
void check_link_filter(const std::string& text, const Node* node, Place place, Diagnostics& out,
                       const std::string& of = "commands") {
  const std::string name = node ? node->name : "x";
  const std::string site = node ? node->site : "{site}";
  const std::string filter = fill_template(text, {{"{node}", name}, {"{site}", site}});
  if (filter.contains('{') || filter.contains("%c") || filter.contains("%u"))
    out.error(place, in_quotes(text.substr(0, 80)) + " has an unknown placeholder",
              node ? "known are {node} and {site}" : "{node} stands for the name in the gateway's certificate");
  else if (!link::is_command_filter(filter))
    out.error(place, in_quotes(text.substr(0, 80)) + " is not a topic filter for " + of,
              "+ and # fill a whole level, # is the last; no shared or exclusive subscription; at most " +
                  std::to_string(link::kCommandFilterMax) + " bytes");
}

void check_command_count(size_t filters, Place place, Diagnostics& out) {
  if (filters > link::kCommandFiltersMax)
    out.error(place, "more than " + std::to_string(link::kCommandFiltersMax) + " filters for commands");
}

/// `fleet setup` of release 0.4.0 wrote these filters without `command_expiry`. They carry only commands, for which
/// later releases write the same hour that the missing key stands for.
bool is_grant_of_fleet_setup(const Peer& peer) {
  constexpr std::array<std::string_view, 4> kFilters = {"gateways/{node}/commands/#", "spBv1.0/{node}/NCMD/#",
                                                        "spBv1.0/{node}/DCMD/#", "spBv1.0/STATE/+"};
  return std::ranges::equal(peer.commands, kFilters);
}

void check_grants(const Peer& peer, const At& at, Diagnostics& out) {
  if (at.has("topics") && peer.topics.empty() && at.value("topics")->is(Value::Kind::array))
    out.error(at.place("topics"), "`topics` is empty", "without the key, the peer may send all topics");
  for (size_t i = 0; i < peer.topics.size(); ++i)
    check_link_filter(peer.topics[i], nullptr, at.item("topics", i), out, "a grant");
  check_command_count(peer.commands.size(), at.place("commands"), out);
  for (size_t i = 0; i < peer.commands.size(); ++i)
    check_link_filter(peer.commands[i], nullptr, at.item("commands", i), out);
  // No default suits both a door, which must not open hours late, and a price list, which must arrive.
  if (!peer.commands.empty() && !at.has("command_expiry") && !is_grant_of_fleet_setup(peer))
    out.unsafe(at.place("commands"), "`commands` needs `command_expiry`, the time for which they wait for the peer",
               R"(add command_expiry = "1h" for commands that must not run late, or "30d" for mirrored topics)");
  check_command_count(peer.send_commands.size(), at.place("send_commands"), out);
  for (size_t i = 0; i < peer.send_commands.size(); ++i)
    check_link_filter(peer.send_commands[i], nullptr, at.item("send_commands", i), out);
  for (size_t i = 0; i < peer.relay_commands.size(); ++i)
    if (!is_name_mask(peer.relay_commands[i]))
      out.error(at.item("relay_commands", i), "`relay_commands` has names of gateways, such as \"shop-*\"",
                "their topics are `commands` in the table of the gateways");
}

void check_link_subscriptions(const Settings& settings, Upstream& upstream, const At& at, Diagnostics& out) {
  auto& rows = upstream.mqtt.subscriptions;
  if (rows.empty()) return;
  const Place first = at.row("subscribe", 0).place("filter");
  check_command_count(rows.size(), first, out);
  if (!upstream.tls.value_or(false))
    out.warning(first, "a link without TLS gets no commands", "the receiver grants them by the name in a certificate");
  if (settings.cluster.enabled())
    out.warning(first, "each node of the cluster subscribes for itself",
                "a command that is granted to several nodes is published once by each");
  for (size_t i = 0; i < rows.size(); ++i) {
    const At row = at.row("subscribe", i);
    if (!row.has("qos")) rows[i].qos = 2;
    if (row.has("filter")) check_link_filter(rows[i].filter, &settings.node, row.place("filter"), out);
    check_topic_template(rows[i].topic, row.place("topic"), out);
  }
}

}  // namespace

void check_commands(Settings& settings, const At& root, Diagnostics& out) {
  for (size_t i = 0; i < settings.upstreams.size(); ++i)
    if (settings.upstreams[i].protocol == Protocol::link)
      check_link_subscriptions(settings, settings.upstreams[i], root.row("upstream", i), out);
  if (!settings.receiver) return;
  for (size_t i = 0; i < settings.receiver->peers.size(); ++i)
    check_grants(settings.receiver->peers[i], root.inner("receiver").row("peer", i), out);
}

}  // namespace ph::settings

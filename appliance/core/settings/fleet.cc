#include "core/settings/fleet.h"

#include "core/settings/key.h"
#include "core/settings/rows.h"

namespace ph::settings {
namespace {

const Table<Fleet>& fleet_table() {
  static const Table<Fleet> table(
      "fleet", false,
      "The gateways whose events reach this node or its cluster, and the manager of this node. A receiver lists its "
      "gateways also without this table.",
      {
          part(&Fleet::list, integer("gateways_max", &fleet::Options::gateways_max, 10, 100'000,
                                     "Maximum number of listed gateways, and of enrolled ones. Further ones send their "
                                     "events, but are not listed.")),
          text("upstream", &Fleet::upstream,
               "Name of the upstream that leads to the manager, directly or through relays.")
              .like("\"datacenter\""),
          secret("token", &Fleet::token,
                 "Token of `posthouse fleet invite`. A gateway without tls.cert needs it until it has enrolled.")
              .like("{ file = \"/etc/posthouse/token\" }"),
          texts("issuers", &Fleet::issuers,
                "Certificates of `posthouse fleet init`. The receiver accepts the gateways that these issuers have "
                "enrolled.")
              .like("[]"),
          texts("keys", &Fleet::keys,
                "Public keys that may sign the plans of this node. A manager copies them into invitations.")
              .like("[]"),
          texts("allow", &Fleet::allow,
                "Rights of plans: \"config\", \"update\", and \"trust\" to replace keys and authorities. "
                "\"diagnose\" permits `fleet fetch`, and \"actions\" permits `fleet run`. Default: none, so the node "
                "only reports its status.")
              .like("[\"config\", \"update\"]"),
          texts("keep", &Fleet::keep, "Tables that no plan changes, besides [fleet] and [tls]."),
          text("window", &Fleet::window,
               "Local time in which a plan may restart the machine for an update. Default: any time.")
              .like("\"02:00-05:00\""),
          duration("poll", &Fleet::poll, 1s, 3min,
                   "Mean time between two requests for a plan; ten times as long on an idle metered upstream. A relay "
                   "fetches revocations three times as often."),
          size("updates_max", &Fleet::updates_max, Bytes{0}, kTiB,
               "Disk space of a manager or relay for updates. Above it, the oldest file that no rollout needs is "
               "deleted."),
      },
      {"manager", "watch"});
  return table;
}

const Table<FleetManager>& manager_table() {
  static const Table<FleetManager> table(
      "fleet.manager", false, "Makes this receiver a manager: it enrols gateways, and releases signed plans to them.",
      {
          secret("issuer_key", &FleetManager::issuer_key,
                 "Private key of one of fleet.issuers. Without it, the manager enrols no gateways.")
              .like("{ file = \"/etc/posthouse/tls/issuer.key\" }"),
          duration("certificate_life", &FleetManager::certificate_life, 10s, 825 * kDay,
                   "Validity of a gateway's certificate. It is renewed after a third of this time."),
          duration("absent_max", &FleetManager::absent_max, 10s, 3650 * kDay,
                   "Time after its last renewal from which a gateway needs a new token."),
      });
  return table;
}

const Table<fleet::Watch>& watch_table() {
  static const Table<fleet::Watch> table(
      "fleet.watch", true,
      "Gateways whose silence raises the alarm gateway_silent. The first table with a matching name applies.",
      {
          text("name", &fleet::Watch::name, "Pattern for node names; * matches any characters.")
              .needed()
              .like("\"shop-*\""),
          duration("silent_after", &fleet::Watch::silent_after, 15s, 365 * kDay,
                   "Time without a contact after which the alarm begins. A short one shortens the heartbeat."),
      });
  return table;
}

}  // namespace

std::vector<TableInfo> fleet_tables() {
  return {fleet_table().info(), manager_table().info(), watch_table().info()};
}

void read_fleet(const Value& table, Fleet& into, Diagnostics& out) {
  fleet_table().read(table, into, out);
  if (const Value* manager = table_at(table, "manager", "fleet.manager", out))
    manager_table().read(*manager, into.manager.emplace(), out);
  read_rows(table, "watch", watch_table(), into.list.watches, out);
}

void write_fleet(const Fleet& from, std::string& out) {
  fleet_table().write(from, out);
  manager_table().write(from.manager, out);
  watch_table().write(from.list.watches, out);
}

Duration idle_poll(const Settings& settings) {
  constexpr int kMeteredPolls = 10;
  for (const Upstream& upstream : settings.upstreams)
    if (upstream.metered && upstream.name == settings.fleet.upstream) return kMeteredPolls * settings.fleet.poll;
  return settings.fleet.poll;
}

}  // namespace ph::settings

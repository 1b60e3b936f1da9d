#include "core/settings/fleet.h"

#include "base/mask.h"
#include "core/fleet/gateway.h"
#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/rows.h"

namespace ph::settings {
namespace {

constexpr size_t kWatchesMax = 1000;

const Table<fleet::Options>& fleet_table() {
  static const Table<fleet::Options> table(
      "fleet", false,
      "The gateways whose events reach this node or its cluster. The node lists them also without this table.",
      {
          integer("gateways_max", &fleet::Options::gateways_max, 10, 100'000,
                  "Maximum number of listed gateways. Further ones send their events, but are not listed."),
      },
      {"watch"});
  return table;
}

const Table<fleet::Watch>& watch_table() {
  static const Table<fleet::Watch> table(
      "fleet.watch", true,
      "Gateways whose silence raises the alarm gateway_silent. The first table with a matching name applies.",
      {
          text("name", &fleet::Watch::name, "Mask of node names; * matches any characters.")
              .needed()
              .like("\"shop-*\""),
          duration("silent_after", &fleet::Watch::silent_after, 15s, 365 * kDay,
                   "Time without a contact after which the alarm begins. A gateway reports every 5 s."),
      });
  return table;
}

}  // namespace

std::vector<TableInfo> fleet_tables() {
  return {fleet_table().info(), watch_table().info()};
}

void read_fleet(const Value& table, fleet::Options& into, Diagnostics& out) {
  fleet_table().read(table, into, out);
  read_rows(table, "watch", watch_table(), into.watches, out);
}

void write_fleet(const fleet::Options& from, std::string& out) {
  fleet_table().write(from, out);
  watch_table().write(from.watches, out);
}

void check_fleet(const Value& root, const fleet::Options& options, Diagnostics& out) {
  const At at = At{&root}.inner("fleet");
  if (options.watches.size() > kWatchesMax)
    return out.error(at.row("watch", kWatchesMax).place("name"),
                     "more than " + std::to_string(kWatchesMax) + " [[fleet.watch]] tables",
                     "use masks such as \"shop-*\"");
  for (size_t i = 0; i < options.watches.size(); ++i) {
    const Value* const given = at.row("watch", i).value("name");
    if (!given || !given->is(Value::Kind::string)) continue;  // read_fleet() has reported it
    const std::string& mask = options.watches[i].name;
    const Place place = at.row("watch", i).place("name");
    const std::string key = "`fleet.watch.name`: " + in_quotes(mask.substr(0, 80));
    if (mask.empty() || mask != fleet::clean_name(mask) || mask.find_first_of(" ,;?[]{}|^$") != std::string::npos) {
      out.error(place, key + " can match no node name", "write one mask for each table; * is its only wildcard");
      continue;
    }
    for (size_t earlier = 0; earlier < i; ++earlier) {
      if (!mask_matches(options.watches[earlier].name, mask)) continue;
      out.warning(place, key + " has no effect, because " + in_quotes(options.watches[earlier].name) + " matches first",
                  "move this table before the other one");
      break;
    }
  }
}

}  // namespace ph::settings

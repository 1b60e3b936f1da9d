#include "service/fleet/alarms.h"

#include <algorithm>
#include <map>
#include <ranges>

#include "base/counted.h"
#include "base/join.h"
#include "service/admin/access_api.h"

namespace ph::fleet {
namespace {

void add(std::vector<admin::Alarm>& to, std::string_view code, std::string about, std::string text) {
  to.push_back({std::string(code), std::move(about), std::move(text), {}});
}

void add_silent(std::vector<admin::Alarm>& to, std::vector<const Row*> silent, Now now) {
  // The oldest ones are named, so an alarm does not end because another gateway falls silent.
  const auto named = std::ranges::next(silent.begin(), kAlarmedGatewaysMax, silent.end());
  std::ranges::partial_sort(silent, named, {}, [](const Row* row) { return std::tie(row->contact, row->name()); });
  for (const Row* row : std::ranges::subrange(silent.begin(), named))
    add(to, "gateway_silent", "gateway " + row->name(),
        "no contact since " + admin::rfc3339(now.wall_time_of(row->contact)) +
            (row->via.empty() ? "" : "; its reports came through the relay " + row->via));
  if (named != silent.end())
    add(to, "gateway_silent", "further gateways",
        counted(silent.size(), "gateway") + " without contact in all; posthouse fleet list --state silent names them");
}

/// Only their first receiver can tell two copies of a gateway apart, so this repeats the alarms of relays. The repeated
/// alarm is about a name instead of a node id, so nodes that report to each other do not keep it alive.
void add_copies(std::vector<admin::Alarm>& to, const Registry& registry, Instant now) {
  std::map<std::string, std::string> relays;  // by the subject of the alarm
  for (const Row& row : registry.rows() | std::views::values) {
    if (!row.report.state || row.record.enrolled || row.state(now) != State::online) continue;
    for (const link::AlarmReport& alarm : row.report.state->alarms)
      if (alarm.code == "node_id_twice") relays.emplace(alarm.about, row.name());
  }
  if (relays.empty()) return;
  size_t named = 0;
  for (const Row& row : registry.rows() | std::views::values) {
    if (row.via.empty() || row.record.revoked) continue;
    const auto relay = relays.find("node " + row.report.origin.hex());
    if (relay != relays.end() && ++named <= kAlarmedGatewaysMax)
      add(to, "node_id_twice", "gateway " + row.name(),
          "two machines with its node id take each other's place at " + relay->second +
              ", so each can miss commands: was a data_dir copied?");
  }
}

std::string lasting_text(const Row& row) {
  std::vector<std::string> texts;
  for (const Difference& each : row.record.differences)
    if (each.lasts == Difference::Lasts::now) texts.push_back(each.text);
  return join_texts(texts, "; ");
}

}  // namespace

void add_alarms(const Registry& registry, Now now, std::vector<admin::Alarm>& to) {
  if (registry.full(now.instant))
    add(to, "fleet_full", "fleet",
        "new gateways are neither listed nor watched, because fleet.gateways_max is " +
            std::to_string(registry.options().gateways_max));
  std::vector<const Row*> silent;
  size_t shared = 0, differing = 0;
  for (const Row& row : registry.rows() | std::views::values) {
    if (!row.forgotten && row.record.differs() && ++differing <= kAlarmedGatewaysMax)
      add(to, "gateway_differs", "gateway " + row.name(), lasting_text(row));
    if (row.silent) silent.push_back(&row);
    if (row.silent_after && now.instant < row.shared_until && ++shared <= kAlarmedGatewaysMax)
      add(to, "gateway_name_shared", "gateway " + row.name(),
          "the nodes " + row.former.hex() + " and " + row.report.origin.hex() + " both have this name");
  }
  if (differing > kAlarmedGatewaysMax)
    add(to, "gateway_differs", "further gateways",
        counted(differing, "gateway") + " differ in all; posthouse fleet list --trouble differs names them");
  add_copies(to, registry, now.instant);
  add_silent(to, std::move(silent), now);
}

}  // namespace ph::fleet

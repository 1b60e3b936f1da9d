#include "service/fleet/device_list.h"

#include <fmt/core.h>

#include <set>

#include "base/mask.h"
#include "base/metrics.h"
#include "service/fleet/records.h"

namespace ph::fleet {
namespace {

constexpr MetricFamily kOverdueDevices{"fleet_gateway_devices_overdue",
                                       "Devices of an online gateway that have been offline for too long."};

/// `seen` is null without a report of the gateway's present run. `heard`: the gateway is online.
ListedDevice listed_device(const BookedDevice& device, const SeenDevice* seen, bool heard, uint64_t now) {
  ListedDevice out;
  const uint64_t wanted = device.is_valid() ? device.serial : 0, revoked = device.revocation.through;
  // The gateway has an addition that a restored manager lacks.
  const bool ahead = seen && seen->serial > std::max(device.serial, revoked);
  if (device.added_in != 0 && !ahead) out.credential = device.certificate ? "certificate" : "password";
  out.pending = !seen || seen->revoked < revoked || (seen->serial != wanted && !ahead);
  if (wanted == 0 && !ahead) {
    out.state = DeviceState::revoked;
    out.since = std::min(revoked, now);
  } else if (seen && heard) {
    out.state = seen->online ? DeviceState::online : DeviceState::offline;
    out.since = seen->since;
    out.reason = seen->reason;
    out.overdue = !seen->online && device.offline_seconds != 0 && seen->since + 1000ULL * device.offline_seconds <= now;
  }
  return out;
}

}  // namespace

std::vector<std::string> gateways_with_devices(const DeviceDesk& desk, ByteView mask) {
  std::set<std::string> all;
  for (const auto& [name, log] : desk.book().logs())
    if (mask_matches(mask, name)) all.insert(name);
  for (const auto& [name, row] : desk.parts().registry.rows())
    if (mask_matches(mask, name) && desk.parts().tables.find(seen_device_key(name, {}))) all.insert(name);
  return {all.begin(), all.end()};
}

/// Both sources are sorted, so a scrape of 100,000 devices needs no search for each.
void for_each_device(const DeviceDesk& desk, const std::string& gateway,
                     const std::function<void(const ListedDevice&)>& visit) {
  const DeviceDesk::Parts& parts = desk.parts();
  const std::string prefix = seen_device_key(gateway, {});
  const ReportMark mark = decode_row<ReportMark>(parts.tables.find(prefix)).value_or(ReportMark{});
  const Row* const contact = parts.registry.find(gateway);
  const bool heard = contact && contact->state(parts.jobs.loop.now()) == State::online;
  const uint64_t now = desk.now();
  const auto show = [&](ByteView name, const BookedDevice* device, const table::Row* row) {
    const auto seen = decode_row<SeenDevice>(row);
    const SeenDevice* const present = seen && seen->run == mark.run ? &*seen : nullptr;
    if (!device && !present) return;
    ListedDevice out = device ? listed_device(*device, present, heard, now) : listed_device({}, present, heard, now);
    out.gateway = gateway;
    out.name = name;
    if (out.pending) out.trouble = mark.trouble;
    visit(out);
  };
  const auto& devices = desk.book().log(gateway).devices;
  auto booked = devices.begin();
  for (const auto& [key, row] : parts.tables.scan(prefix)) {
    const ByteView name = ByteView(key).substr(prefix.size());
    if (name.empty()) continue;
    for (; booked != devices.end() && booked->first < name; ++booked) show(booked->first, &booked->second, nullptr);
    show(name, booked != devices.end() && booked->first == name ? &(booked++)->second : nullptr, &row);
  }
  for (; booked != devices.end(); ++booked) show(booked->first, &booked->second, nullptr);
}

std::string device_metrics(const DeviceDesk& desk) {
  std::string out =
      fmt::format("# HELP posthouse_{0} {1}\n# TYPE posthouse_{0} gauge\n", kOverdueDevices.name, kOverdueDevices.help);
  if (!desk.parts().manages()) return out;
  for (const auto& [gateway, log] : desk.book().logs()) {
    size_t known = 0, overdue = 0;
    for_each_device(desk, gateway, [&](const ListedDevice& device) {
      known += device.state <= DeviceState::offline ? 1 : 0;
      overdue += device.overdue ? 1 : 0;
    });
    if (known > 0) out += fmt::format("posthouse_{}{{gateway=\"{}\"}} {}\n", kOverdueDevices.name, gateway, overdue);
  }
  return out;
}

}  // namespace ph::fleet

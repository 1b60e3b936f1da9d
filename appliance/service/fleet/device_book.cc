#include "service/fleet/device_book.h"

#include <fmt/core.h>

#include <charconv>
#include <set>

#include "base/stored_records.h"
#include "service/fleet/records.h"

namespace ph::fleet {
namespace {

constexpr std::string_view kDeviceLogPrefix = stored::prefix("fleet_device_change");
constexpr size_t kDeletedAtOnce = 8;
constexpr size_t kDevicesAnswerBytes = 8UL * 1024;  // and one more change; it shares the link with ACK

std::string device_change_key(const std::string& gateway, uint64_t number) {
  return fmt::format("{}{}/{:020}", kDeviceLogPrefix, gateway, number);
}

/// Returns gateway and number; the number is 0 if the key is damaged.
std::pair<std::string, uint64_t> split_change_key(ByteView key) {
  key.remove_prefix(kDeviceLogPrefix.size());
  const size_t slash = std::min(key.find('/'), key.size());
  uint64_t number = 0;
  if (slash < key.size()) std::from_chars(key.data() + slash + 1, key.data() + key.size(), number);
  return {std::string(key.substr(0, slash)), number};
}

}  // namespace

std::string seen_device_key(const std::string& gateway, ByteView name) {
  return stored::prefix("fleet_seen_device") + gateway + "/" + std::string(name);
}

std::vector<ReturnedDevices> revocations_in_row(const table::TableStore& tables, const std::string& key) {
  std::vector<ReturnedDevices> out;
  if (!key.starts_with(kDeviceLogPrefix)) return out;
  DeviceChange change = decode_row<DeviceChange>(tables.find(key)).value_or(DeviceChange{});
  for (DeviceRevocation& each : change.revocations) {
    if (out.empty() || out.back().revocations.size() == ReturnedDevices::kRevocationsMax)
      out.push_back({split_change_key(key).first, {}});
    out.back().revocations.push_back(std::move(each));
  }
  return out;
}

DevicePosition DeviceBook::Log::end() const {
  return changes.empty() ? DevicePosition{} : DevicePosition{changes.rbegin()->first, changes.rbegin()->second.check};
}

DeviceBook::DeviceBook(table::TableStore& tables, std::function<void(const std::string&)> changed)
    : tables_(tables),
      changed_(std::move(changed)),
      watch_(tables.watch(std::string(kDeviceLogPrefix), [this](const table::Keys& keys) { follow(keys); })) {
  for (const auto& [key, row] : tables_.scan(kDeviceLogPrefix))
    if (const auto [gateway, number] = split_change_key(key); number != 0) read(gateway, number);
}

// --- the index

void DeviceBook::read(const std::string& gateway, uint64_t number) {
  Log& log = logs_[gateway];
  const std::optional<DeviceChange> found = change(gateway, number);
  log.changes[number] = {found ? found->check : 0, found ? 0U : 1U};  // an unreadable row is never deleted
  if (!found) return;
  const auto use = [&](const std::string& name, uint64_t BookedDevice::* last) -> BookedDevice& {
    const auto [at, fresh] = log.devices.try_emplace(name, BookedDevice{.revocation = {name}});
    devices_ += fresh ? 1 : 0;
    if (const uint64_t before = std::exchange(at->second.*last, number)) --log.changes.at(before).uses;
    ++log.changes.at(number).uses;
    return at->second;
  };
  const DeviceBatch batch = read_devices(found->added).value_or(DeviceBatch{});
  for (const uint32_t index : found->taken) {
    if (index >= batch.entries.size()) continue;
    const DeviceEntry& entry = batch.entries[index];
    BookedDevice& device = use(entry.name, &BookedDevice::added_in);
    device.serial = batch.serial;
    device.id = entry.id;
    device.certificate = !entry.token.empty();
    device.offline_seconds = entry.offline_seconds;
  }
  for (const DeviceRevocation& each : found->revocations)
    use(each.name, &BookedDevice::revoked_in).revocation.merge(each);
}

void DeviceBook::read_again(const std::string& gateway) {
  devices_ -= log(gateway).devices.size();
  logs_.erase(gateway);
  for (const auto& [key, row] : tables_.scan(std::string(kDeviceLogPrefix) + gateway + "/"))
    if (const uint64_t number = split_change_key(key).second) read(gateway, number);
}

/// Only the copy of another manager's rows, or a restore, does more than to append and to delete unused changes.
void DeviceBook::follow(const table::Keys& keys) {
  std::map<std::string, bool> rewritten;  // by gateway
  for (const std::string& key : keys) {
    const auto [gateway, number] = split_change_key(key);
    bool& again = rewritten[gateway];
    if (again || number == 0) continue;
    Log& log = logs_[gateway];
    const auto slot = log.changes.find(number);
    if (tables_.find(key)) {
      again = number <= log.end().number;
      if (!again) read(gateway, number);
    } else if (slot != log.changes.end()) {
      again = slot->second.uses > 0;
      if (!again) log.changes.erase(slot);
    }
  }
  for (const auto& [gateway, again] : rewritten) {
    if (again) read_again(gateway);
    changed_(gateway);
  }
}

// --- reads

const DeviceBook::Log& DeviceBook::log(ByteView gateway) const {
  static const Log kEmpty;
  const auto found = logs_.find(gateway);
  return found == logs_.end() ? kEmpty : found->second;
}

BookedDevice DeviceBook::device(ByteView gateway, const std::string& name) const {
  const auto& devices = log(gateway).devices;
  const auto found = devices.find(name);
  return found == devices.end() ? BookedDevice{.revocation = {name}} : found->second;
}

std::optional<DeviceChange> DeviceBook::change(const std::string& gateway, uint64_t number) const {
  return decode_row<DeviceChange>(tables_.find(device_change_key(gateway, number)));
}

bool DeviceBook::has_room(ByteView gateway, size_t names) const {
  return names == 0 ||
         (log(gateway).devices.size() + names <= kGatewayDevicesMax && devices_ + names <= kFleetDevicesMax);
}

void DeviceBook::append(const std::string& gateway, const DeviceChange& change, table::Transaction& to) const {
  const Log& own = log(gateway);
  const uint64_t next = own.end().number + 1;
  size_t deleted = 0;
  for (const auto& [number, slot] : own.changes) {
    if (number + kChangesKept >= next || deleted == kDeletedAtOnce) break;
    if (slot.uses > 0) continue;
    to.remove(device_change_key(gateway, number));
    ++deleted;
  }
  // A node with an outdated copy could otherwise take the number of a change that is deleted already.
  const std::string last = device_change_key(gateway, next - 1), key = device_change_key(gateway, next);
  to.expect(last, tables_.revision_of(last)).expect(key, 0).put(key, encode_row(change));
}

/// A new machine must not admit a revoked device until it has read up to the revocation, so that addition is left out.
DevicesAnswer DeviceBook::changes_after(const std::string& gateway, DevicePosition position) const {
  const Log& own = log(gateway);
  const auto at = own.changes.find(position.number);
  const bool known = at != own.changes.end() && at->second.check == position.check;
  DevicesAnswer out{.position = known ? position : DevicePosition{}, .resend = !known && position.number != 0};
  size_t bytes = 0;
  for (auto next = known ? std::next(at) : own.changes.begin(); next != own.changes.end(); ++next) {
    if (bytes >= kDevicesAnswerBytes) break;
    const uint64_t number = next->first;
    out.position = {number, next->second.check};
    std::optional<DeviceChange> found = next->second.uses > 0 ? change(gateway, number) : std::nullopt;
    if (!found) continue;
    const DeviceBatch batch = read_devices(found->added).value_or(DeviceBatch{});
    std::erase_if(found->taken, [&](uint32_t index) {
      const BookedDevice now =
          index < batch.entries.size() ? device(gateway, batch.entries[index].name) : BookedDevice{};
      return now.added_in != number || !now.is_valid();
    });
    std::erase_if(found->revocations,
                  [&](const DeviceRevocation& one) { return device(gateway, one.name).revoked_in != number; });
    if (found->taken.empty() && found->revocations.empty()) continue;
    bytes += peer::pack(*found).size();
    out.changes.push_back(std::move(*found));
  }
  return out;
}

}  // namespace ph::fleet

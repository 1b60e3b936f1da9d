#include "core/fleet/devices.h"

#include <algorithm>
#include <set>

#include "base/name.h"

namespace ph::fleet {

Result<DeviceBatch> read_devices(const SignedDevices& from, const Verify& verify) {
  constexpr size_t kBatchBytesMax = 8UL * 1024, kSignatureMax = 256;
  const bool fits = from.batch.size() <= kBatchBytesMax && from.signature.size() <= kSignatureMax &&
                    from.for_gateway.box.size() <= SignedDevices::kBoxMax &&
                    from.for_gateway.recipient.size() <= kFingerprintBytes;
  auto batch = fits ? peer::unpack<DeviceBatch>(from.batch) : std::nullopt;
  std::set<std::string> names;
  const auto is_sound = [&names](const DeviceEntry& entry) {
    return is_name(entry.name) && names.insert(entry.name).second && entry.id.size() == kDeviceIdBytes &&
           (entry.token.empty() || entry.token.size() == kDeviceTokenSize);
  };
  if (!batch || !is_name(batch->gateway) || batch->serial == 0 || batch->entries.size() > DeviceBatch::kEntriesMax ||
      !std::ranges::all_of(batch->entries, is_sound))
    return fail(kBadDevices, "the devices are damaged");
  if (verify && !verify(from.claim(), from.signature))
    return fail(kBadDevices, "no key of fleet.keys has signed the devices");
  return std::move(*batch);
}

bool DeviceRevocation::is_valid() const {
  return is_name(name) && ended.size() <= (through == 0 ? 0 : kEndedMax) &&
         std::ranges::all_of(ended, [](const std::string& id) { return id.size() == kDeviceIdBytes; });
}

bool DeviceRevocation::ends(uint64_t serial, const std::string& id) const {
  return serial <= through || std::ranges::count(ended, id) > 0;
}

void DeviceRevocation::add(uint64_t serial, const std::string& id) {
  through = std::max(through, serial);
  if (id.empty() || std::ranges::count(ended, id) > 0) return;
  ended.push_back(id);
  if (ended.size() > kEndedMax) ended.erase(ended.begin());
}

void DeviceRevocation::merge(const DeviceRevocation& other) {
  add(other.through, {});
  for (const std::string& id : other.ended) add(0, id);
}

bool DeviceReport::is_valid() const {
  std::set<std::string> names;
  const auto is_sound = [&names](const DeviceStatus& one) {
    return one.revocation.is_valid() && names.insert(one.revocation.name).second &&
           one.reason.size() <= DeviceStatus::kReasonMax;
  };
  return run != 0 && previous < number && trouble.size() <= kTroubleMax && devices.size() <= kDevicesMax &&
         std::ranges::all_of(devices, is_sound);
}

}  // namespace ph::fleet

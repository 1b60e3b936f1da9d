#include "service/fleet/device_rows.h"

#include "base/stored_records.h"
#include "core/security/device_login.h"
#include "core/security/records.h"
#include "service/fleet/records.h"

namespace ph::fleet {
namespace {

constexpr const char* kOwnDevicePrefix = stored::prefix("fleet_own_device");
constexpr const char* kBanAuthor = "fleet";

Result<security::User> user_of_secret(const DeviceEntry& entry, ByteView secret, const port::Crypto& crypto) {
  if (!entry.token.empty()) return security::certificate_user(entry.token);
  if (secret.size() <= kDeviceTokenSize || !crypto.digest(port::Hash::sha256, secret).starts_with(entry.id))
    return fail(kBadDevices,
                "the passwords are not encrypted for this gateway; save `fleet keys`, and run `fleet devices sign`");
  PH_ASSIGN(security::PasswordHash hash, security::parse_password_hash(secret.substr(kDeviceTokenSize)));
  return security::User{.hash = std::move(hash)};
}

Result<> check_additions(const DeviceChange& change, const DeviceTrust& trust, const port::Crypto& crypto,
                         DeviceUpdates& to) {
  PH_ASSERT(trust.verify != nullptr, "a gateway verifies each signature");
  PH_ASSIGN(const DeviceBatch batch, read_devices(change.added, trust.verify));
  if (batch.gateway != trust.gateway) return fail(kBadDevices, "the devices are for the gateway " + batch.gateway);
  const std::string& box = change.added.for_gateway.box;
  DeviceSecrets secrets =
      peer::unpack<DeviceSecrets>(box.empty() ? "" : trust.open(box).value_or("")).value_or(DeviceSecrets{});
  secrets.all.resize(batch.entries.size());
  Result<> out;
  for (const uint32_t index : change.taken) {
    if (index >= batch.entries.size()) continue;
    const DeviceEntry& entry = batch.entries[index];
    auto user = user_of_secret(entry, secrets.all[index], crypto);
    if (!user) {
      out = std::unexpected(user.error());
      continue;
    }
    DeviceUpdates::One& one = to.all[entry.name];
    one.device.revocation.name = entry.name;
    if (batch.serial <= one.device.serial) continue;
    one.device.serial = batch.serial;
    one.device.id = entry.id;
    one.user = std::move(*user);
  }
  return out;
}

/// Leaves a lasting ban of a local administrator alone.
void put_fleet_ban(const table::TableStore& tables, const security::Ban& ban, bool wanted, table::Transaction& to) {
  const std::string key = security::ban_key(ban.by, ban.who);
  const table::Row* const row = tables.find(key);
  const security::Ban present = row ? security::decode_ban(key, row->value).value_or(security::Ban{}) : security::Ban{};
  if (wanted && (present.who.empty() || present.until || present.from)) to.put(key, security::encode(ban));
  if (!wanted && present.author == kBanAuthor) to.remove(key);
}

}  // namespace

std::string own_device_key(const std::string& gateway, ByteView name) {
  return kOwnDevicePrefix + gateway + "/" + std::string(name);
}

DeviceUpdates check_device_changes(const std::vector<DeviceChange>& changes, const DeviceTrust& trust,
                                   const port::Crypto& crypto) {
  DeviceUpdates out;
  for (const DeviceChange& change : changes) {
    for (const DeviceRevocation& each : change.revocations) {
      if (!each.is_valid() || each.through == 0) continue;
      DeviceRevocation& sum = out.all[each.name].device.revocation;
      sum.name = each.name;
      sum.merge(each);
    }
    if (change.taken.empty()) continue;
    if (const auto checked = check_additions(change, trust, crypto, out); !checked)
      out.trouble = checked.error().detail.substr(0, DeviceReport::kTroubleMax);
  }
  return out;
}

void put_device(const table::TableStore& tables, const std::string& gateway, const DeviceUpdates::One& update,
                WallTime now, table::Transaction& to) {
  const OwnDevice& news = update.device;
  const std::string &name = news.revocation.name, key = own_device_key(gateway, name);
  const OwnDevice before = decode_row<OwnDevice>(tables.find(key)).value_or(OwnDevice{.revocation = {name}});
  OwnDevice after = before;
  after.revocation.merge(news.revocation);
  if (after.serial != 0 && after.revocation.ends(after.serial, after.id))
    after.revocation.add(std::exchange(after.serial, 0), std::exchange(after.id, {}));
  const bool added = news.serial > after.serial && !after.revocation.ends(news.serial, news.id);
  if (added) std::tie(after.serial, after.id) = std::tie(news.serial, news.id);
  if (after == before) return;
  to.expect(key, tables.revision_of(key)).put(key, encode_row(after));
  // A revoked device stays a user, because a password of the configuration would be valid again without that.
  if (added || after.serial == 0)
    to.put(security::user_key(name), security::encode(added ? update.user : security::certificate_user({})));
  security::Ban ban{security::BanBy::username, name, "revoked", kBanAuthor, now, {}, {}};
  put_fleet_ban(tables, ban, after.serial == 0, to);
  ban.who = security::earlier_logins_of(name);
  if (after.revocation.through != 0) put_fleet_ban(tables, ban, true, to);
}

table::Transaction without_foreign_devices(const table::TableStore& tables, const std::string& gateway) {
  const std::string own = own_device_key(gateway, {});
  table::Transaction out;
  for (const auto& [key, row] : tables.scan(kOwnDevicePrefix)) {
    if (key.starts_with(own)) continue;
    out.remove(key);
    if (const std::string name = key.substr(key.rfind('/') + 1); !name.empty() && !tables.find(own + name))
      out.put(security::user_key(name), security::encode(security::certificate_user({})));
  }
  return out;
}

}  // namespace ph::fleet

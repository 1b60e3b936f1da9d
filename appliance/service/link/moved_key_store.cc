#include "service/link/moved_key_store.h"

#include <algorithm>
#include <vector>

#include "base/log.h"
#include "base/stored_records.h"
#include "codec/peer/fields.h"

namespace ph::relay {
namespace {

constexpr uint32_t kMovedVersion = stored::version("moved_keys");

struct MovedRecord {
  struct Address {
    std::string name;
    std::vector<uint32_t> keys;
    PH_FIELDS(name, keys)
  };
  uint32_t version = kMovedVersion;
  std::vector<Address> addresses;
  PH_FIELDS(version, addresses)
};

}  // namespace

Result<> MovedKeyStore::load(const std::string& upstream, port::KeyedStore& store) {
  key_ = stored::prefix("moved_keys") + upstream;
  store_ = &store;
  PH_ASSIGN(const auto stored, store.get(key_));
  if (!stored) return {};
  const auto record = peer::unpack<MovedRecord>(*stored);
  if (!record || record->version != kMovedVersion) {
    stored::skipping("moved_keys", key_);
    return {};
  }
  for (const MovedRecord::Address& address : record->addresses)
    for (const uint32_t key : address.keys) loaded_[static_cast<link::OrderKey>(key)] = address.name;
  return {};
}

void MovedKeyStore::write(const link::MovedKeys& keys) const {
  if (!store_) return;
  MovedRecord record;
  for (const auto& [key, address] : keys) {
    const auto known = std::ranges::find(record.addresses, address, &MovedRecord::Address::name);
    if (known == record.addresses.end())
      record.addresses.push_back({address, {key}});
    else
      known->keys.push_back(key);
  }
  port::WriteBatch batch;
  if (keys.empty())
    batch.remove(key_);
  else
    batch.put(key_, peer::pack(record));
  if (const auto written = store_->write(batch, false); !written)
    log_warn("moved_keys_not_stored", {{"key", key_}, {"error", written.error().to_string()}});
}

}  // namespace ph::relay

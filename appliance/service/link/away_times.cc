#include "service/link/away_times.h"

#include <vector>

#include "base/log.h"
#include "base/stored_records.h"
#include "codec/peer/fields.h"

namespace ph::relay {
namespace {

constexpr uint32_t kAwayVersion = stored::version("away_times");

struct AwayRecord {
  struct Address {
    std::string name;
    uint32_t clock = 0;
    uint64_t ms = 0;
    PH_FIELDS(name, clock, ms)
  };
  uint32_t version = kAwayVersion;
  std::vector<Address> addresses;
  PH_FIELDS(version, addresses)
};

}  // namespace

Result<> AwayTimes::load(const std::string& upstream, port::KeyedStore& store, const ElapsedClock* clock) {
  if (!clock) return {};
  key_ = stored::prefix("away_times") + upstream;
  store_ = &store;
  clock_ = clock;
  PH_ASSIGN(const auto stored, store.get(key_));
  if (!stored) return {};
  const auto record = peer::unpack<AwayRecord>(*stored);
  if (!record || record->version != kAwayVersion) {
    stored::skipping("away_times", key_);
    return {};
  }
  for (const AwayRecord::Address& a : record->addresses) since_[a.name] = {a.clock, a.ms};
  return {};
}

Duration AwayTimes::away_for(const std::string& address, Instant now) {
  const ElapsedClock of_run({.clock = 1}, Instant{});
  const ElapsedClock& clock = clock_ ? *clock_ : of_run;
  if (const auto known = since_.find(address); known != since_.end())
    if (const auto age = clock.since(known->second, now)) return age->time;
  since_[address] = clock.at(now);
  write();
  return Duration::zero();
}

void AwayTimes::returned(const std::string& address) {
  if (since_.erase(address) > 0) write();
}

void AwayTimes::write() const {
  if (!store_) return;
  AwayRecord record;
  for (const auto& [address, since] : since_) record.addresses.push_back({address, since.clock, since.ms});
  port::WriteBatch batch;
  if (since_.empty())
    batch.remove(key_);
  else
    batch.put(key_, peer::pack(record));
  if (const auto written = store_->write(batch, false); !written)
    log_warn("away_times_not_stored", {{"key", key_}, {"error", written.error().to_string()}});
}

}  // namespace ph::relay

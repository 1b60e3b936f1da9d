// UnknownKeys: the certificates of the issuer that gateways use, and that the manager has no record of, as after a
// restore. They are rows of the tables, so each node of a cluster shows them. Event plane's loop.
#pragma once

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "service/admin/alarms.h"
#include "service/fleet/records.h"

namespace ph::fleet {

/// Returns the keys of a name that wait for an operator.
std::vector<UnknownKey> unknown_keys(const table::TableStore& tables, const std::string& name);
/// Returns the commands that end the alarm for a key.
std::string unknown_key_remedy(const std::string& name, const UnknownKey& key);

class UnknownKeys {
 public:
  // Beyond these limits, a key is counted, and is noted at a later connection.
  static constexpr size_t kNamesMax = 20'000;
  static constexpr size_t kKeysOfNameMax = 4;
  static constexpr size_t kAlarmsMax = 20;

  UnknownKeys(table::TableStore& tables, port::Loop& loop) : tables_(tables), loop_(loop) {}

  /// Notes a verified certificate. `key` is empty if no receiver has reported it yet.
  void seen(const std::string& name, const std::string& key);
  /// Call it once a second.
  void tick();
  void add_alarms(std::vector<admin::Alarm>& to) const;
  uint64_t dropped() const { return dropped_; }

 private:
  using Sighting = std::pair<std::string, std::string>;  // name and key

  bool is_new(const std::string& name, const std::string& key) const;
  void write_pending();
  table::Transaction noting(const std::vector<Sighting>& sightings);
  void sweep();

  table::TableStore& tables_;
  port::Loop& loop_;
  std::set<Sighting> pending_;
  bool writing_ = false;
  Instant sweep_due_{};
  uint64_t dropped_ = 0;
};

}  // namespace ph::fleet

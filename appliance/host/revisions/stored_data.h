// Finds the data of a node that an older release would lose, reject or send twice. The configuration cannot tell: data
// outlives the setting that has caused it. Changes nothing; any thread, also while the node runs.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "codec/peer/fields.h"
#include "core/settings/settings.h"
#include "port/files.h"
#include "port/keyed_store.h"

namespace ph::host {

struct Obstacle {
  std::string code;   // stable, for programs
  std::string about;  // the first place with such data
  std::string effect;
  std::string remedy;
  uint64_t places = 1;
  PH_FIELDS(code, about, effect, remedy, places)
};

/// Has one row for each code, so its size does not depend on the data.
struct Obstacles {
  std::vector<Obstacle> rows;
  PH_FIELDS(rows)
  void add(Obstacle obstacle);
};

struct StoredData {
  port::Files& files;
  port::KeyedStore& store;
  const settings::Settings& present;
  const settings::Settings& next;  // with which the older release starts
};

/// Returns true if the release can use all data of this program, as long as level and settings permit it.
bool reads_all_data(std::string_view version);

/// Reads each waiting event once, unless reads_all_data(). Ignores the data level. Errors: file.*, store.*, spool.*.
Result<Obstacles> find_obstacles(const StoredData& data, std::string_view version);

/// Adds the MQTT queues that exceed the default limits of the release. Errors: store.*.
Result<> find_long_queues(const StoredData& data, std::string_view version, Obstacles& out);

}  // namespace ph::host

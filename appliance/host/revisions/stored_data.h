// Finds the waiting events that a rollback would strand, because the previous release starts with another
// configuration. Changes nothing; any thread, also while the node runs.
#pragma once

#include <string>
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

/// Errors: file.*, store.*, spool.*.
Result<Obstacles> find_obstacles(const StoredData& data);

}  // namespace ph::host

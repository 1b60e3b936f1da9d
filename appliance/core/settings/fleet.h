// The tables [fleet] and [[fleet.watch]].
#pragma once

#include <string>
#include <vector>

#include "core/fleet/options.h"
#include "core/settings/schema.h"

namespace ph::settings {

std::vector<TableInfo> fleet_tables();
void read_fleet(const Value& table, fleet::Options& into, Diagnostics& out);
void write_fleet(const fleet::Options& from, std::string& out);
/// Reports masks that can match no name, and tables that an earlier one hides.
void check_fleet(const Value& root, const fleet::Options& options, Diagnostics& out);

}  // namespace ph::settings

// The tables [fleet], [fleet.manager] and [[fleet.watch]].
#pragma once

#include <string>
#include <vector>

#include "core/settings/schema.h"
#include "core/settings/settings.h"

namespace ph::settings {

std::vector<TableInfo> fleet_tables();
void read_fleet(const Value& table, Fleet& into, Diagnostics& out);
void write_fleet(const Fleet& from, std::string& out);
/// Returns the mean time between two requests of a gateway that has no plan under way.
Duration idle_poll(const Settings& settings);
/// Sets tls.cert and tls.key of a gateway that enrols. Reports them as missing on another node.
void complete_tls(const Value& root, Settings& settings, Diagnostics& out);
/// Reports keys that contradict each other or the remaining settings, which must be complete.
void check_fleet(const Value& root, const Settings& settings, Diagnostics& out);

}  // namespace ph::settings

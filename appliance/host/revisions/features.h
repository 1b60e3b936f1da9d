// Features: what this release has added to the configuration (store/docs/disk_formats.md). Those that need no key are
// in base/release_features.h.
//
// An older version refuses a configuration with a key or value of a later feature. The table decides which revision
// that version starts with, and what `posthouse image rollback` lists. `tools/dev lint` fails if a new key or a changed
// range of a key has no row. Pure.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/data_level.h"

namespace ph::host {

/// A feature with several keys has one row for each.
struct Feature {
  std::string_view name;   // for operators
  std::string_view since;  // first version that has it
  std::string_view key;    // key or table that enables it; empty: older versions leave its records alone
  std::string_view value;  // text that enables it, if older versions have the key; empty: any value
  bool restricts_access = false;
  /// For a new use of a key that older versions have: returns true if the configuration has that use.
  bool (*used)(std::string_view configuration) = nullptr;
};
using Features = std::span<const Feature>;

/// Returns the features that the previous release lacks.
Features features();

/// Returns the features that the configuration enables and `version` does not have. A key counts even with its default
/// value, because that version refuses its name.
std::vector<Feature> unreadable_features(std::string_view configuration, std::string_view version, Features table);

/// Returns the names of the features that wait for a higher data level.
std::vector<std::string> features_above(DataLevel level);

/// Returns the oldest version that reads the configuration, or `writer` if the configuration is invalid. The result is
/// never newer than `writer`, and otherwise not older than the previous release.
std::string readable_from(std::string_view configuration, std::string_view writer, Features table);

}  // namespace ph::host

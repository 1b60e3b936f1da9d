// The schema: every table and key of the configuration file, with type, range, default and description.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "core/settings/diagnostic.h"
#include "core/settings/document.h"
#include "core/settings/settings.h"

namespace ph::settings {

/// The name of a key before it was renamed, and its renamed values. It stays valid.
struct OldName {
  std::string_view name;
  std::vector<std::pair<std::string_view, std::string_view>> values;  // old, new
};
struct KeyInfo {
  std::string_view name;
  std::string type;
  std::string range;
  std::string fallback;  // the default, as TOML; empty: none
  std::string example;   // as TOML, if there is no default
  std::string_view doc;
  bool required = false;
  OldName old;
  bool live = true;  // a reload applies changes; otherwise they need a restart
};
struct TableInfo {
  std::string_view path;  // "receiver.category"
  bool array = false;     // [[...]]
  std::string_view doc;
  std::vector<std::string_view> inner;  // tables in this table
  std::vector<KeyInfo> keys;
  bool live = true;  // a reload can add and remove the table

  std::string header() const {
    const std::string p(path);
    return array ? "[[" + p + "]]" : "[" + p + "]";
  }
};
/// Returns the tables in the order of the reference file.
const std::vector<TableInfo>& schema();

/// Returns the settings as TOML, with all defaults that have a fixed value. Secrets are hidden.
std::string write_settings(const Settings& from);

/// Replaces the values in `fresh` that a reload does not change by those of the running node.
void keep_fixed(const Settings& running, Settings& fresh);

/// Replaces old names of keys by the current ones, with a warning for each. A key that exists under both names is an
/// error. All code that reads a document calls this first, so it uses only the current names.
void use_current_names(Value& root, Diagnostics& out);

/// Reads the whole tree. Reports errors of single keys to `out`.
void read_settings(const Value& root, Settings& into, Diagnostics& out);

}  // namespace ph::settings

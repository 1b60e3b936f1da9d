// Reads mosquitto.conf and the files of its include_dir into sections, as Mosquitto 2.0 and 2.1 do. Pure: the caller
// reads the files.
//
// A line is "<option> <value>" (mosquitto_options.h); '#' in front of it begins a comment. `listener` begins a
// listener, `connection` a bridge. Options of listeners before the first `listener` of a file belong to the default
// listener, which exists only if it has certain options.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/migrate/toml_output.h"

namespace ph::migrate {

/// Access to the files that a configuration names, and abilities of this build. Errors are passed on.
struct MosquittoFiles {
  std::function<Result<std::string>(const std::string& path)> read;
  std::function<Result<std::vector<std::string>>(const std::string& directory)> list;  // names of the entries
  /// Returns true if the file has certificates, but no self-signed one.
  std::function<bool(const std::string& path)> lacks_root = [](const std::string&) { return false; };
  bool tls13 = false;
};

struct MosquittoOption {
  std::string name;
  std::string value;  // of a flag: "true" or "false"
  std::string place;  // "file:line"

  /// Returns a message about this option. It has no value, which could be a secret.
  std::string about(std::string_view why) const { return place + ": " + name + ": " + std::string(why); }
};

/// The options of a section, in their order.
struct MosquittoOptions {
  /// Returns the last one of this name, or null.
  const MosquittoOption* find(std::string_view name) const;
  bool has(std::string_view name) const { return find(name) != nullptr; }
  /// Returns an empty text if the option is not set.
  std::string text(std::string_view name) const;
  bool flag(std::string_view name, bool otherwise) const;
  std::optional<int64_t> number(std::string_view name) const;
  /// Writes a note for each option that differs, and returns the messages about those that restrict.
  std::vector<std::string> differences(TomlOutput& to) const;

  std::vector<MosquittoOption> rows;
  std::vector<size_t> plugins;  // places in MosquittoConfig::plugins
};

struct MosquittoPlugin {
  MosquittoOption loaded;    // its value is the path
  std::string name;          // for `plugin_use`
  MosquittoOptions options;  // without "plugin_opt_"
};

struct MosquittoListener {
  MosquittoOption begin;  // its value is the host, or with port 0 the path of a Unix socket
  int64_t port = 1883;
  MosquittoOptions options;
  std::vector<std::string> faults;
  bool is_default = false;
};

struct MosquittoBridge {
  std::string name;
  MosquittoOptions options;
  std::vector<std::string> faults;
};

struct MosquittoConfig {
  MosquittoOptions global;                   // its plugins and options of access apply at all listeners
  std::vector<MosquittoListener> listeners;  // never empty
  bool local_only = false;                   // no listener was configured: one on the loopback address
  std::vector<MosquittoBridge> bridges;
  std::vector<MosquittoPlugin> plugins;
  std::vector<MosquittoOption> idle;  // of a default listener that does not exist
};

/// Errors: migrate.malformed with file and line, and those of `files`.
Result<MosquittoConfig> read_mosquitto_config(const std::string& path, const MosquittoFiles& files);

/// Removes the first word and the blanks behind it from the text, and returns the word.
std::string_view take_word(std::string_view& text);

}  // namespace ph::migrate

// parse(): turns a configuration text into Settings, or into a list of all its errors. Pure.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/settings/diagnostic.h"
#include "core/settings/settings.h"

namespace ph::settings {

/// A file that the configuration names and the node reads at start. Its content needs a separate check.
struct NamedFile {
  enum class Kind : uint8_t {
    authorities,
    certificate,
    key,
    revocations,
    passwords,
    psk,
    jwt_secret,
    jwt_key,
    jwks,
    // Of an upstream with a server of another product:
    server_certificate,
    server_key,
    server_secret
  };
  Kind kind = Kind::authorities;
  std::string path;
  Place place;
};

/// A path or address that the node uses at start. Only values written in the text are listed.
struct NamedPlace {
  // In this order: node.data_dir, other directories, api.socket, addresses to listen on.
  enum class Kind : uint8_t { state, folder, socket, address };
  Kind kind = Kind::state;
  std::string key;
  std::string text;  // path, or "host:port"
  Place place;
};

struct Outcome {
  std::optional<Settings> settings;     // only if there are no errors, or only errors of safety (unsafe.h)
  std::vector<Diagnostic> diagnostics;  // errors and warnings, sorted by place
  std::vector<NamedFile> files;
  std::vector<NamedPlace> places;
  std::optional<Place> system;  // place of the table [system]; nullopt if there is none

  size_t errors() const;
  size_t warnings() const;
  /// Returns one line for each diagnostic: "file:line:column: error: message; hint".
  std::string to_string(std::string_view file) const;
};

/// Parses and checks a configuration. `hostname` is the default of node.name.
Outcome parse(std::string_view text, const std::string& hostname);

/// Returns the reference configuration: every table and key with description, type, range and default, commented out.
std::string reference();

/// Output and exit code of `posthouse config check`: 0 valid, perhaps with warnings; 2 invalid.
struct Checked {
  int exit_code = 0;
  std::string text;
};
Checked to_checked(const Outcome& outcome, std::string_view file);

}  // namespace ph::settings

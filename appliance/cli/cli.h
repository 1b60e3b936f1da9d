// The verbs of the command line. Each prints for a person (or JSON where asked) and returns the exit code.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "cli/node.h"
#include "core/settings/settings.h"

namespace ph::cli {

inline constexpr int kDone = 0, kFailed = 1, kInvalid = 2;  // exit codes

/// Configuration of the service that the package installs.
inline constexpr const char* kServiceConfiguration = "/etc/posthouse/posthouse.toml";

/// Prints an error to standard error. Returns the code.
int report_error(int code, const Error& error);
/// Returns the settings in a file, or in the default configuration if `path` is empty. If there are errors, prints all
/// of them to standard error and returns nullopt.
std::optional<settings::Settings> load_settings(const std::string& path);
/// Returns the socket of the running node: the given one, or that of the configuration. `config` is empty for the
/// default configuration. If a configuration that the user chose has errors, prints them and returns nullopt.
std::optional<std::string> socket_of(const std::string& socket, const std::string& config);

int run(const std::string& config);

}  // namespace ph::cli

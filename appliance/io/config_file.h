// Reads and checks configuration files, for `posthouse config check` and `posthouse run`.
#pragma once

#include <string>

#include "base/result.h"
#include "core/settings/parse.h"

namespace ph::io {

/// Returns the text of a file of at most settings::kDocumentMax bytes (text_file.h).
Result<std::string> read_config_text(const std::string& path);

/// This machine's name without its domain; "localhost" if it has none.
std::string host_name();

/// Returns whether this machine runs the appliance image, which applies the table [system].
bool is_appliance();

/// Adds an error of safety if the configuration asks for encrypted data, and this machine cannot provide that.
void check_encryption(settings::Outcome& outcome);

/// Returns settings::parse() for this machine, with check_encryption() and check_container_paths().
settings::Outcome parse_config(const std::string& text);
/// The same with check_file_safety().
settings::Outcome parse_config_with_files(const std::string& text);

/// Reads and parses a configuration. Returns an error only if the file is unreadable; errors in its text are in the
/// outcome.
Result<settings::Outcome> load_config(const std::string& path);

/// The same, with the files, directories and addresses that the configuration names. A template of a plan is checked
/// without them. `complete` returns the whole configuration for the text of the file.
Result<settings::Outcome> checked_config(const std::string& path,
                                         Result<std::string> (*complete)(std::string) = nullptr);

}  // namespace ph::io

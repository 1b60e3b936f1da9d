// Converts a configuration of Mosquitto 2, with its password, ACL and PSK files, to one of posthouse. Pure. Used by
// `posthouse migrate mosquitto`.
//
// The result needs no file of Mosquitto except for certificates. Each difference becomes a note, and permits no more
// than Mosquitto. A listener or bridge with a restriction that has no equivalent is written as a comment.
#pragma once

#include <string>
#include <vector>

#include "core/migrate/mosquitto_config.h"

namespace ph::migrate {

struct MosquittoConverted {
  std::string toml;
  size_t notes = 0;                        // comments about differences
  std::vector<std::string> new_passwords;  // users whose password cannot be imported
  std::vector<std::string> faults;         // "file:line: ...": reasons for disabled listeners and bridges
};

/// Errors: migrate.malformed with file and line, if Mosquitto would refuse the configuration, and those of `files`.
Result<MosquittoConverted> convert_mosquitto(const std::string& path, const MosquittoFiles& files);

}  // namespace ph::migrate

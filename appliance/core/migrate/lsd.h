// Converts an LSD configuration to a posthouse configuration, and reads LSD's offsets file. Pure: from text to text and
// values. Used by `posthouse migrate lsd`.
//
// The configuration is JSON with comments and trailing commas; daemon_config, server_config and client_config. Both
// generations of the format are supported: that of 2016 (prefix_sharding, cut_prefix, prefix_delimiter, chunk_output)
// and that of 2017 and later. Settings without an exact equivalent become comments at the matching place, and so do
// keys that LSD ignores.
//
// Offsets file: a JSON array of {"Ino": n, "Off": n, "LastFileName": "/absolute/path"}; the last may be missing. An
// entry belongs to the file with that inode while its name begins with LastFileName (x.log, x.log.old), as in LSD.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "core/migrate/toml_output.h"

namespace ph::migrate {

/// In LSD, client and server are one process. A single posthouse node for both would send on its received events.
enum class Part : uint8_t { both, client, server };

struct LsdOptions {
  Part part = Part::both;
};

struct LsdConfig {
  std::string toml;
  std::string source_dir;  // of the client; empty: there is none
  std::string offsets_db;
  std::string pid_file;
  size_t notes = 0;  // comments about differences
};

/// Errors: migrate.malformed (not JSON, a required key missing), migrate.two_halves (client and server with directories
/// of their own, and no part was named).
Result<LsdConfig> convert_lsd(ByteView text, const LsdOptions& options);

struct LsdOffset {
  uint64_t inode = 0;
  uint64_t offset = 0;
  std::string last_name;  // absolute path; empty: any
  /// Whether the entry may be that of the inode's file of this name.
  bool fits(std::string_view path) const { return path.starts_with(last_name); }
};
/// Errors: migrate.malformed.
Result<std::vector<LsdOffset>> parse_lsd_offsets(ByteView text);

namespace errors {
inline constexpr ErrorCode two_halves{"migrate.two_halves"};
}  // namespace errors

}  // namespace ph::migrate

// Loads librdkafka at its first use, and knows its version and its crashes. On Debian 13 the library needs 31 others,
// such as curl, GnuTLS and Kerberos. If the program were linked with it, each command and each node would load them.
// A build from source loads the library of its system, so only the running program can report its version.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/result.h"

namespace ph::io {

/// Loads the library for the rest of the process, unless that has been done. It reads many files, so an event loop must
/// not call it. After a failure, the next call tries again. For any thread. Errors: kafka.no_library.
Result<> load_kafka_library();
/// Does not wait for a load that is running.
bool kafka_library_loaded();

/// Returns the loaded version as 0xMMmmrrpp: major, minor, revision, and a pre-release or 0xff.
uint32_t kafka_library_version();

/// Returns a sentence that names the cases in which this version crashes the process, or nullopt if none is known.
std::optional<std::string> kafka_library_crashes(uint32_t version);

/// Returns the number of retries of a record up to which this version computes the right backoff.
int32_t kafka_library_retries_max(uint32_t version);

}  // namespace ph::io

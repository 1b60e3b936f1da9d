// The values of Content-Encoding that the inputs read, which are those that an OpenTelemetry Collector can send. Pure.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "core/intake/errors.h"

namespace ph::intake {

inline constexpr std::string_view kEncodingNames = "gzip, zstd, deflate, snappy or lz4";

struct ContentEncoding {
  std::string_view name;
  /// Returns at most `bytes_max` bytes. Errors: intake.malformed, intake.too_large.
  Result<std::string> (*decode)(ByteView body, size_t bytes_max);
};

/// Returns null for an unknown name. `name` is in lower case.
const ContentEncoding* find_encoding(std::string_view name);
/// Returns the name of the encoding whose magic number begins the body; empty if there is none.
std::string_view apparent_encoding(ByteView body);

}  // namespace ph::intake

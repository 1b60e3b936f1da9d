// Compiles a user's pattern for a search in bytes, and works around the bugs of older RE2 versions. Pure.
#pragma once

#include <re2/re2.h>

#include <string>

namespace ph::filter {

/// Latin-1 mode, in which each byte is a character. Errors are not logged.
RE2::Options on_bytes();

/// The caller checks ok(). An error quotes the pattern as the user wrote it.
RE2 byte_regex(const std::string& pattern);

}  // namespace ph::filter

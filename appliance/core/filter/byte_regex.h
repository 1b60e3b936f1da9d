// Compiles a user's pattern for a search in bytes or in UTF-8, and works around the bugs of older RE2 versions. Pure.
#pragma once

#include <re2/re2.h>

#include <string>

namespace ph::filter {

/// Latin-1 mode, in which each byte is a character. Errors are not logged.
RE2::Options on_bytes();

/// UTF-8 mode, with room for a repeated class of all letters. Errors are not logged.
RE2::Options on_characters();

/// The caller checks ok(). An error quotes the pattern as the user wrote it.
RE2 byte_regex(const std::string& pattern, const RE2::Options& options = on_bytes());

}  // namespace ph::filter

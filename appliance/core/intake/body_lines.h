// Makes lines from the body of a request to the HTTP input. Pure.
#pragma once

#include <cstdint>

#include "base/bytes.h"
#include "core/intake/bad_records.h"
#include "core/intake/errors.h"
#include "core/intake/lines.h"

namespace ph::intake {

enum class BodyFormat : uint8_t {
  lines,   // each line is an event, also an empty one
  ndjson,  // each line is a JSON value; empty lines are skipped
  json,    // a sequence of JSON values on any number of lines; each element of an array is an event
};

/// Returns the format for the value of Content-Type.
BodyFormat body_format(ByteView content_type);

/// Returns true for a body in UTF-16 or UTF-32 that body_lines() does not convert, because it lacks the mark of UTF-16.
bool is_wide_without_mark(ByteView body);

/// Returns the events, each with a newline. Removes a byte order mark and the carriage returns of line ends, and
/// converts UTF-16 with such a mark. JSON keeps its numbers and escapes. The result shares a body that needs no change.
/// Its strings may have half of a surrogate pair, and bytes that are no UTF-8. A record that is no JSON or
/// too long goes to `bad`. Errors: intake.malformed.
Result<Slice> body_lines(Slice body, BodyFormat format, size_t line_max, BadRecords& bad);

/// As body_lines() for BodyFormat::json, but filters the events: patterns search each one as it was received, and
/// without its white space. The records in `bad` keep that space, and are not filtered. Errors: also
/// intake.too_large, if masks make the lines longer than `bytes_max`.
Result<Lines> filtered_json_lines(Slice body, size_t line_max, const filter::Filter& filter, BadRecords& bad,
                                  size_t bytes_max = SIZE_MAX);

/// Returns the error for an event beyond input.line_max. Events count from 1.
std::unexpected<Error> long_event(uint64_t number, size_t line_max);

}  // namespace ph::intake

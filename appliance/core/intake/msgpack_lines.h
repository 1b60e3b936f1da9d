// Makes a line of JSON from each record of a body in MessagePack. Pure.
//
// A body is a sequence of records and of arrays of records. Fluent Bit writes [[time, metadata], map] for each record,
// and [time, map] in its older format. Such an entry becomes the object that its formats for JSON have, with "date".
#pragma once

#include "core/intake/bad_records.h"
#include "core/intake/errors.h"
#include "core/intake/lines.h"

namespace ph::intake {

struct MsgpackOptions {
  size_t line_max = 0;
  size_t memory_max = 0;                   // of all lines
  const filter::Filter* filter = nullptr;  // masks the strings that are no UTF-8, whose bytes a line cannot keep
  std::vector<Lines>* parts = nullptr;     // gets the lines whenever they have kPartBytes; only the rest is returned
};

/// Returns lines without a category. An invalid or long record goes to `bad`. Errors: intake.too_large, and
/// intake.malformed if a long rest of the body cannot be read.
Result<Lines> msgpack_lines(ByteView body, const MsgpackOptions& options, BadRecords& bad);

}  // namespace ph::intake

// BadRecords: the records of one request that are no JSON or too long, for `on_bad_record = "dead_letter"`. Pure.
#pragma once

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::intake {

struct BadRecords {
  static constexpr size_t kRecordBytesMax = 8UL << 20;  // a retry could not send a much longer one over a link

  std::string lines;  // a newline within a record becomes a space
  uint64_t count = 0;
  std::string first_fault;
};

/// Adds a record to `bad`. Returns the Error of `fault()` instead if `bad` is null, or if the record is too long for
/// it. `fault` runs at most twice for a request, so it may search the body for the place.
template <class Fault>
Result<> set_aside(ByteView record, BadRecords* bad, const Fault& fault) {
  if (!bad || record.size() > BadRecords::kRecordBytesMax) return fault();
  if (bad->count++ == 0) bad->first_fault = fault().error().detail;
  std::ranges::replace_copy(record, std::back_inserter(bad->lines), '\n', ' ');
  bad->lines.push_back('\n');
  return {};
}

}  // namespace ph::intake

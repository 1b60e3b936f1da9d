// BadRecords: the records of one request that are invalid or too long. They cost no other record of the request, and
// become dead letters. Pure.
#pragma once

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::intake {

struct BadRecords {
  static constexpr size_t kRecordBytesMax = 8UL << 20;  // a retry could not send a much longer one over a link

  std::string lines;  // a newline within a record becomes a space
  uint64_t count = 0;
  uint64_t lost = 0;  // of them: without a line
  std::optional<Error> first_fault;

  /// Adds a record, which is lost if it is empty or too long. `fault` returns the failure, and runs only for the first
  /// record, so it may search the body for the place.
  template <class Fault>
  void add(ByteView record, const Fault& fault) {
    if (count++ == 0) first_fault = fault().error();
    if (record.empty() || record.size() > kRecordBytesMax) {
      ++lost;
      return;
    }
    std::ranges::replace_copy(record, std::back_inserter(lines), '\n', ' ');
    lines.push_back('\n');
  }
};

}  // namespace ph::intake

// Reads MessagePack one token at a time, without allocating memory. Pure.
#pragma once

#include <cstdint>
#include <optional>

#include "base/bytes.h"

namespace ph::intake {

/// A value, or the head of an array or a map.
struct MsgpackToken {
  enum class Kind : uint8_t {
    invalid,
    nil,
    flag,
    natural,
    integer,
    real32,
    real64,
    text,
    binary,
    extension,
    array,
    map
  };
  Kind kind = Kind::invalid;
  uint64_t number = 0;  // the bits of a number, the count of elements or pairs, or the type of an extension
  ByteView bytes{};
};

/// Removes a token from the front of `from`. An invalid or incomplete one stays there.
MsgpackToken take_msgpack_token(ByteView& from);

struct MsgpackTime {
  uint64_t seconds = 0;  // since the epoch; before the year 2262
  uint64_t nanoseconds = 0;
  int64_t total_ns() const { return static_cast<int64_t>(seconds * 1'000'000'000 + nanoseconds); }
};
/// Reads seconds, a timestamp (extension -1), or the EventTime of Fluentd (extension 0).
std::optional<MsgpackTime> msgpack_time(const MsgpackToken& token);

}  // namespace ph::intake

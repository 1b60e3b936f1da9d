// The records in the log files of containers. A runtime splits a line of more than 16 KiB into several records. Pure.
//
//   cri     2026-12-27T07:36:59.1Z stdout F text     containerd and CRI-O; the tag P marks a part that continues
//   docker  {"log":"text\n","stream":"stdout",...}   the driver json-file; a part that continues has no newline
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "core/agent/line_rules.h"

namespace ph::agent {

struct ContainerRecord {
  /// The parts of a line are consecutive records of one stream. `none`: the line is no record, and `text` is the line.
  enum Stream : uint8_t { out, err, none } stream = none;
  bool continues = false;
  std::optional<int64_t> time_ns{};
  ByteView text{};  // without the newline at its end
};

inline constexpr ByteView kStreamField = "stream";
inline constexpr std::array<ByteView, 3> kStreamNames = {"stdout", "stderr", ""};
ContainerRecord::Stream stream_named(ByteView name);

/// `line` has no newline. The text of the result is a part of it, or of `buffer`.
ContainerRecord read_container_record(ByteView line, LogFormat format, std::string& buffer);

}  // namespace ph::agent

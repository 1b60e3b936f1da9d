// The records in the log files of containers. A runtime splits a line of more than 16 KiB into several records. Pure.
//
//   cri     2026-12-27T07:36:59.1Z stdout F text     containerd and CRI-O; the tag P marks a part that continues
//   docker  {"log":"text\n","stream":"stdout",...}   the driver json-file; a part that continues has no newline
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "core/agent/line_rules.h"

namespace ph::agent {

struct ContainerRecord {
  /// The parts of a line are consecutive records of one stream. `none`: the line is no record, and `text` is the line.
  enum Stream : uint8_t { out, err, none } stream = none;
  bool continues = false;
  std::string text;  // without a newline
};

/// `line` has no newline.
ContainerRecord read_container_record(ByteView line, LogFormat format);

}  // namespace ph::agent

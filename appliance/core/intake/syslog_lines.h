// The line that stands for a syslog message in a category. Pure.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"
#include "codec/syslog/message.h"

namespace ph::intake {

/// Appends the message as it was received, and a newline. A newline inside becomes "#012", as in rsyslog's files.
void append_raw_line(std::string& out, ByteView message);

struct SyslogArrival {
  ByteView bytes;
  const std::optional<syslog::Message>& fields;
  ByteView peer;           // address without port
  ByteView received;       // RFC 3339
  bool continued = false;  // a further piece of a long message
};

/// Appends one JSON object and a newline. docs/inputs.md lists its members.
void append_json_line(std::string& out, const SyslogArrival& arrival);

}  // namespace ph::intake

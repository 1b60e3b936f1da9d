// Reads the fields of a syslog message: RFC 5424, and RFC 3164 as devices write it. Pure.
//
// RFC 3164 only describes common practice, so all parts after the priority are optional:
//   <PRI> [number: ...] [host: ] [*|.]time[:] [host [:]] [program[[pid]]:] text
// The numbers and the first place of the host are those of Cisco's devices. A time is "Mmm dd hh:mm:ss", with or
// without year, fraction and zone, or has the form of RFC 3339.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph::syslog {

/// All views are parts of the parsed bytes. A missing field is empty.
struct Message {
  uint8_t facility = 0;
  uint8_t severity = 0;
  ByteView time;  // as written: RFC 3164 has neither year nor zone
  ByteView host;
  ByteView program;
  ByteView pid;
  ByteView message_id;
  ByteView sequence;
  ByteView data;  // the structured data of RFC 5424, for for_each_parameter()
  ByteView text;
};

/// Returns nullopt if the bytes have no valid priority.
std::optional<Message> parse(ByteView bytes);

/// Visits the parameters of Message::data, without the escapes of their values. An element without parameters is
/// visited once, with an empty name.
using ParameterFn = std::function<void(ByteView element, ByteView name, const std::string& value)>;
void for_each_parameter(ByteView data, const ParameterFn& visit);

/// "local7" and "notice", as in syslog.conf.
std::string_view facility_name(const Message& message);
std::string_view severity_name(const Message& message);

}  // namespace ph::syslog

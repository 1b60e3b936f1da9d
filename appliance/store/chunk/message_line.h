// MQTT messages as lines of a file.
//
//   raw    the payload. Only if it has a newline: `\` as `\\` and newline as `\n`, as in a source file
//   json   one object per line, keys in this order, without empty ones:
//            topic, time (RFC 3339, UTC, milliseconds: when the message was accepted), qos, retain,
//            properties {payload_format, content_type, response_topic, correlation_data (base64),
//                        user: [[name, value], ...] in the order sent},
//            payload (a string, when it is valid UTF-8) or payload_base64
//          Properties that do not decode are kept whole as properties_base64.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"
#include "codec/event/block.h"

namespace ph::chunk {

/// Returns the text with `\\` for each backslash and `\n` for each newline.
std::string with_escapes(ByteView text);
/// Appends the line of a message, with its '\n', as slices. The payload is shared, not copied, if it needs no escape.
template <class Part>  // Slice or LinePart
void append_raw_line(const event::Block& message, std::vector<Part>& out);
std::string to_json_line(const event::Block& message);

}  // namespace ph::chunk

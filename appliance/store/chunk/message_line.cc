#include "store/chunk/message_line.h"

#include <utility>

#include "base/base64.h"
#include "base/json_text.h"
#include "base/utf8.h"
#include "core/agent/multiline.h"
#include "core/envelope/envelope.h"
#include "store/chunk/line_part.h"

namespace ph::chunk {
namespace {

const Slice& newline() {
  static const Slice slice(std::string("\n"));
  return slice;
}

}  // namespace

std::string with_escapes(ByteView text) {
  std::string out;
  out.reserve(text.size() + text.size() / 8);
  agent::append_escaped(out, text);
  return out;
}

template <class Part>
void append_raw_line(const event::Block& message, std::vector<Part>& out) {
  if (message.payload.view().contains('\n')) {
    out.emplace_back(Slice(with_escapes(message.payload.view()) + "\n"));
    return;
  }
  if (!message.payload.empty()) out.emplace_back(message.payload);
  out.emplace_back(newline());
}
template void append_raw_line(const event::Block&, std::vector<Slice>&);
template void append_raw_line(const event::Block&, std::vector<LinePart>&);

std::string to_json_line(const event::Block& message) {
  std::string out = "{\"topic\":";
  out.reserve(message.payload.size() + message.topic.size() + 128);
  append_json_string(out, message.topic);
  out.append(",\"time\":\"").append(to_rfc3339(message.accepted_at)).append("\",\"qos\":");
  out.append(std::to_string(message.qos)).append(",\"retain\":").append(message.retain ? "true" : "false");
  envelope::append_properties(out, message.properties);
  if (is_utf8(message.payload.view())) {
    out.append(",\"payload\":");
    append_json_string(out, message.payload.view());
  } else {
    out.append(",\"payload_base64\":\"").append(security::base64_encode(message.payload.view())).append("\"");
  }
  out.append("}\n");
  return out;
}

}  // namespace ph::chunk

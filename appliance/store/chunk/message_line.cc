#include "store/chunk/message_line.h"

#include <algorithm>
#include <utility>

#include "base/base64.h"
#include "base/json_text.h"
#include "base/utf8.h"
#include "core/envelope/envelope.h"
#include "store/chunk/line_part.h"

namespace ph::chunk {
namespace {

const Slice& newline() {
  static const Slice slice(std::string("\n"));
  return slice;
}

}  // namespace

template <class Part>
void append_raw_line(const event::Block& message, std::vector<Part>& out) {
  ByteView p = message.payload.view();
  auto special = static_cast<size_t>(std::count_if(p.begin(), p.end(), [](char c) { return c == '\\' || c == '\n'; }));
  if (special == 0) {
    if (!p.empty()) out.emplace_back(message.payload);
    out.emplace_back(newline());
    return;
  }
  std::string line;
  line.reserve(p.size() + special + 1);
  for (char c : p) {
    if (c == '\\' || c == '\n') line.push_back('\\');
    line.push_back(c == '\n' ? 'n' : c);
  }
  line.push_back('\n');
  out.emplace_back(Slice(std::move(line)));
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

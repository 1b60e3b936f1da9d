#include "core/envelope/envelope.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/base64.h"
#include "base/coding.h"
#include "base/json_text.h"
#include "base/utf8.h"
#include "codec/json/read.h"
#include "codec/mqtt/properties.h"

namespace ph::envelope {
namespace {

constexpr ByteView kJsonSpace = " \t\r\n";

void append_member(std::string& out, ByteView name, ByteView text) {
  if (text.empty()) return;
  out.append(",\"").append(name).append("\":");
  append_json_string(out, text);
}

void append_payload(std::string& out, ByteView payload) {
  if (is_json(payload)) {
    const size_t first = payload.find_first_not_of(kJsonSpace);
    const size_t at = out.append(",\"payload\":").size();
    out.append(payload.substr(first, payload.find_last_not_of(kJsonSpace) + 1 - first));
    // In a valid document, these characters are only white space.
    std::replace_if(
        out.begin() + static_cast<ptrdiff_t>(at), out.end(), [](char c) { return c == '\n' || c == '\r'; }, ' ');
  } else if (is_utf8(payload)) {
    append_json_string(out.append(",\"payload\":"), payload);
  } else {
    append_member(out, "payload_base64", security::base64_encode(payload));
  }
}

}  // namespace

void append_id(std::string& out, const event::Block& block, size_t offset) {
  fmt::format_to(std::back_inserter(out), "{}-{:x}-{:x}", block.id.origin.hex(), block.id.stream.value,
                 event::position_at(block, offset));
}

void append_properties(std::string& out, ByteView encoded) {
  if (encoded.empty()) return;
  std::string framed;
  put_varint(framed, encoded.size());  // as MQTT has it: LEB128
  framed.append(encoded);
  ByteView bytes = framed;
  auto p = mqtt::decode_properties(bytes, mqtt::PacketType::publish);
  if (!p || !bytes.empty()) {
    out.append(",\"properties_base64\":\"").append(security::base64_encode(encoded)).append("\"");
    return;
  }
  size_t before = out.size();
  out.append(",\"properties\":{");
  auto key = [&](std::string_view name) {
    if (out.back() != '{') out.push_back(',');
    out.append("\"").append(name).append("\":");
  };
  if (p->payload_format) key("payload_format"), out.append(std::to_string(*p->payload_format));
  if (p->content_type) key("content_type"), append_json_string(out, *p->content_type);
  if (p->response_topic) key("response_topic"), append_json_string(out, *p->response_topic);
  if (p->correlation_data)
    key("correlation_data"), append_json_string(out, security::base64_encode(*p->correlation_data));
  bool first = true;
  mqtt::for_each_user_property(p->raw, [&](ByteView name, ByteView value) {
    if (first) key("user");
    out.append(std::exchange(first, false) ? "[[" : ",[");
    append_json_string(out, name);
    out.push_back(',');
    append_json_string(out, value);
    out.push_back(']');
  });
  if (!first) out.push_back(']');
  if (out.back() == '{')
    out.resize(before);  // no visible characters
  else
    out.push_back('}');
}

Envelope::Envelope(const event::Block& block, const Here& here, WallTime time, ByteView site) : block_(block) {
  head_.append("{\"time\":\"").append(to_rfc3339(time)).push_back('"');
  append_member(head_, "site", site_of(block, site.empty() ? ByteView(here.site) : site));
  append_member(head_, "node", node_of(block, here));
  append_member(head_, "node_id", block.id.origin.hex());
  append_member(head_, "category", block.category);
  append_member(head_, "file", block.file);
  if (block.kind == event::BlockKind::message) {
    append_member(head_, "topic", block.topic);
    fmt::format_to(std::back_inserter(head_), ",\"qos\":{},\"retain\":{}", block.qos, block.retain);
    append_properties(head_, block.properties);
  }
  head_.append(",\"id\":\"");
}

void Envelope::append(std::string& out, size_t offset) const {
  ByteView payload = block_.payload.view().substr(offset);
  if (block_.kind == event::BlockKind::lines) payload = payload.substr(0, payload.find('\n'));
  append_id(out.append(head_), block_, offset);
  out.push_back('"');
  append_payload(out, payload);
  out.push_back('}');
}

std::string Envelope::lines() const {
  constexpr size_t kRest = 80;  // identity and punctuation
  std::string out;
  out.reserve(block_.payload.size() + block_.events * (head_.size() + kRest));
  for (uint64_t left = block_.events, offset = 0; left > 0; --left) {
    append(out, offset);
    out.push_back('\n');
    offset = block_.payload.view().find('\n', offset) + 1;
  }
  return out;
}

Slice mqtt_payload(const event::Block& block, size_t offset, const Here& here) {
  if (block.retain && block.payload.empty()) return {};
  std::string out;
  Envelope(block, here).append(out, offset);
  return Slice(std::move(out));
}

}  // namespace ph::envelope

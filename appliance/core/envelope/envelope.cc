#include "core/envelope/envelope.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "base/base64.h"
#include "base/coding.h"
#include "base/json_text.h"
#include "codec/event/event_time.h"
#include "codec/event/line_table.h"
#include "codec/event/original_text.h"
#include "codec/json/scan.h"
#include "codec/mqtt/properties.h"

namespace ph::envelope {
namespace {

constexpr ByteView kJsonSpace = " \t\r\n";

void append_member(std::string& out, ByteView name, ByteView text) {
  if (!text.empty()) append_json_member(out, name, text);
}

void append_payload(std::string& out, ByteView payload) {
  const size_t member = out.size(), value = out.append(",\"payload\":").size();
  if (scan_json(payload) == JsonCheck::valid) {
    const size_t first = payload.find_first_not_of(kJsonSpace);
    out.append(payload.substr(first, payload.find_last_not_of(kJsonSpace) + 1 - first));
    // In a valid document, these characters are only white space.
    for (const char c : {'\n', '\r'})
      for (size_t at = out.find(c, value); at != std::string::npos; at = out.find(c, at)) out[at] = ' ';
  } else if (!append_json_string(out, payload)) {
    out.resize(member);
    append_member(out, "payload_base64", security::base64_encode(payload));
  }
}

void append_hex(std::string& out, uint64_t number) {
  std::array<char, 16> digits;
  out.append(ByteView(digits.data(), std::to_chars(digits.begin(), digits.end(), number, 16).ptr));
}

uint32_t with_number(uint32_t hash, int64_t number) {
  std::string bytes;
  put_fixed(bytes, number);
  return crc32c(bytes, hash);
}

uint32_t hash_of(const event::Block& block, const EventFacts& one) {
  if (block.kind == event::BlockKind::lines) {
    const uint32_t hash = crc32c(one.text);
    return one.own_time_ns ? with_number(hash, *one.own_time_ns) : hash;
  }
  const uint32_t hash = crc32c(block.payload.view());
  // A line that an MQTT target has published still has the positions of its bytes, and the unstable time of a line.
  if (block.id.last - block.id.first != 1) return hash;
  return with_number(crc32c(block.topic, hash), to_unix_ms(block.accepted_at));
}

}  // namespace

void append_id_prefix(std::string& out, const event::Block& block) {
  append_hex(out.append(block.id.origin.hex()).append("-"), block.id.stream.value);
  out.push_back('-');
}

void append_id_rest(std::string& out, const event::Block& block, const EventFacts& one) {
  append_hex(out, one.position);
  // The bit above the hash keeps its leading zeros, and its digit becomes the dash.
  append_hex(out, uint64_t{1} << 32 | hash_of(block, one));
  out[out.size() - kIdHashBytes] = '-';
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

Envelope::Envelope(const event::Block& block, const Here& here, WallTime time, ByteView site)
    : block_(block), here_{here.id, here.node, site.empty() ? here.site : std::string(site)} {
  head_.append("{\"time\":\"").append(to_rfc3339(time)).push_back('"');
  append_member(tail_, "node_id", block.id.origin.hex());
  if (block.kind == event::BlockKind::message) {
    fmt::format_to(std::back_inserter(tail_), ",\"qos\":{},\"retain\":{}", block.qos, block.retain);
    append_properties(tail_, block.properties);
  }
  append_id_prefix(tail_.append(",\"id\":\""), block);
}

void Envelope::append(std::string& out, size_t offset) const {
  std::string buffer;
  const ByteView payload = event::original_text(block_, offset, buffer);
  const event::LineTable* const table = block_.table.get();
  const size_t line = table ? table->line_at_offset(offset) : 0;
  const auto [time, fields] = table ? table->details(line) : event::Details{};
  const uint64_t position = block_.id.first + (table ? table->position(line) : offset);
  const ByteView context = context_.of(block_, here_, fields, [](std::string& text, const Context& parts) {
    append_json_context(text, parts, &PartRow::envelope);
  });
  append_id_rest(out.append(head_).append(context).append(tail_), block_, {position, payload, time});
  if (time) event::append_time(out.append(R"(","event_time":")"), *time);
  out.push_back('"');
  append_payload(out, payload);
  out.push_back('}');
}

std::string Envelope::lines() const {
  constexpr size_t kRest = 190;  // names, position, hash, own time and punctuation
  std::string out;
  out.reserve(block_.payload.size() + block_.events * (head_.size() + block_.file.size() + tail_.size() + kRest));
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

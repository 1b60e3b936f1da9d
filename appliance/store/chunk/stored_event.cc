#include "store/chunk/stored_event.h"

#include <algorithm>
#include <utility>

#include "base/base64.h"
#include "base/coding.h"
#include "base/json_text.h"
#include "codec/event/event_time.h"
#include "codec/event/original_text.h"
#include "codec/event/source.h"
#include "core/envelope/envelope.h"

namespace ph::chunk {
namespace {

constexpr ByteView kOriginFields[] = {"host", "peer", "pod", "container"};

enum RecordStart : uint8_t { without_header, same_header, new_header };

/// Appends a member and a comma, unless the text is empty.
void put_text_member(std::string& out, ByteView name, ByteView text) {
  if (text.empty()) return;
  append_json_string(out, name);
  out.push_back(':');
  append_json_string(out, text);
  out.push_back(',');
}

std::string shared_members(const BlockContext& block) {
  const event::Block& header = block.header;
  std::string out;
  put_text_member(out, "time", to_rfc3339(header.accepted_at));
  put_text_member(out, "site", block.site);
  put_text_member(out, "node", block.node);
  put_text_member(out, "file", event::decode_source(header.file).file);
  if (header.kind != event::BlockKind::message) return out;
  put_text_member(out, "topic", header.topic);
  out.append("\"qos\":").append(std::to_string(header.qos)).append(",\"retain\":");
  out.append(header.retain ? "true" : "false");
  envelope::append_properties(out, header.properties);
  return out.append(",");
}

void put_fields_member(std::string& out, const event::Block& header, ByteView fields) {
  const size_t before = out.size();
  const size_t empty = out.append("\"fields\":{").size();
  const event::Source source = event::decode_source(header.file);
  put_text_member(out, "peer", source.peer);
  put_text_member(out, "user", source.user);
  put_text_member(out, "client_id", source.client_id);
  event::for_each_field(fields, [&out](ByteView name, ByteView value) {
    if (!name.starts_with('.')) put_text_member(out, name, value);
  });
  if (out.size() == empty) return out.resize(before);
  out.back() = '}';
  out.push_back(',');
}

}  // namespace

ByteView StoredEvent::text(std::string& buffer) const {
  if (block && block->form == LineForm::unchanged) return event::original_text(line, details.fields, buffer);
  if (!block || block->form != LineForm::escaped) return line;
  buffer.clear();
  event::append_without_escapes(buffer, line);
  return buffer;
}

uint64_t StoredEvent::time_ms() const {
  return static_cast<uint64_t>(details.time_ns ? *details.time_ns / 1'000'000 : to_unix_ms(block->header.accepted_at));
}

void for_each_origin(const BlockContext& block, const NameVisitor& visit) {
  const event::Source source = event::decode_source(block.header.file);
  for (const ByteView name :
       {ByteView(block.site), ByteView(block.node), source.file, source.peer, source.user, source.client_id})
    if (!name.empty()) visit(name);
}

void for_each_origin_field(ByteView fields, const NameVisitor& visit) {
  event::for_each_field(fields, [&visit](ByteView name, ByteView value) {
    if (std::ranges::find(kOriginFields, name) != std::end(kOriginFields)) visit(value);
  });
}

void EventPrinter::add(const StoredEvent& event) {
  if (form_ == EventForm::json) return add_json(event);
  if (form_ == EventForm::replay) return add_record(event);
  to_.append(event.line).push_back('\n');
}

void EventPrinter::add_json(const StoredEvent& event) {
  to_.push_back('{');
  if (event.block) {
    if (!std::exchange(described_, true)) shared_ = shared_members(*event.block);
    to_.append(shared_);
    if (event.details.time_ns) {
      event::append_time(to_.append(R"("event_time":")"), *event.details.time_ns);
      to_.append("\",");
    }
    put_fields_member(to_, event.block->header, event.details.fields);
  }
  const size_t member = to_.size();
  const ByteView text = event.text(buffer_);
  if (!append_json_string(to_.append("\"payload\":"), text)) {
    to_.resize(member);
    to_.append(R"("payload_base64":")").append(security::base64_encode(text)).push_back('"');
  }
  to_.append("}\n");
}

void EventPrinter::add_record(const StoredEvent& event) {
  const RecordStart start = !event.block ? without_header : std::exchange(described_, true) ? same_header : new_header;
  to_.push_back(static_cast<char>(start));
  if (event.block) {
    if (start == new_header) put_sized(to_, event::encode(event.block->header));
    to_.push_back(static_cast<char>(event.block->form));
    put_varint(to_, static_cast<uint64_t>(event.details.time_ns.value_or(0)));
    put_sized(to_, event.details.fields);
  }
  put_sized(to_, event.line);
}

Result<> for_each_record(ByteView records, const std::function<void(const StoredEvent&)>& visit) {
  BlockContext block;
  bool described = false;
  for (Reader in(records); !in.at_end();) {
    const auto start = in.fixed<uint8_t>();
    StoredEvent event;
    if (start == new_header) {
      PH_ASSIGN(block.header, event::decode_header(in.sized()));
    }
    if (start != without_header) {
      block.form = static_cast<LineForm>(in.fixed<uint8_t>());
      if (const auto time = static_cast<int64_t>(in.varint()); time > 0) event.details.time_ns = time;
      event.details.fields = in.sized();
      event.block = &block;
    }
    event.line = in.sized();
    if (!in.ok() || start > new_header || (start == same_header && !described) || event.line.contains('\n'))
      return fail(event::errors::malformed, "record of a stored event");
    described = described || start == new_header;
    visit(event);
  }
  return {};
}

}  // namespace ph::chunk

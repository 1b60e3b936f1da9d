#include "core/envelope/context.h"

#include <algorithm>

#include "base/json_text.h"
#include "base/utf8.h"
#include "codec/event/event_time.h"
#include "codec/event/line_table.h"
#include "codec/event/source.h"
#include "codec/mqtt/properties.h"
#include "codec/mqtt/text.h"
#include "core/envelope/envelope.h"

namespace ph::envelope {

Context::Context(const event::Block& block, const Here& here, ByteView fields) {
  const event::Source source = event::decode_source(block.file);
  Context& self = *this;
  self[Part::site] = site_of(block, here.site);
  self[Part::node] = node_of(block, here);
  self[Part::category] = block.category;
  self[Part::file] = source.file;
  if (block.kind == event::BlockKind::message) self[Part::topic] = block.topic;
  self[Part::user] = source.user;
  self[Part::client_id] = source.client_id;
  self[Part::peer] = source.peer;
  event::for_each_field(fields, [this](ByteView name, ByteView value) {
    for (auto i = static_cast<size_t>(Part::peer); i < kParts.size(); ++i)
      if (kParts[i].name == name) values_[i] = beginning(value, kFieldMax);
  });
}

void append_json_member(std::string& out, ByteView name, ByteView value) {
  out.append(",\"").append(name).append("\":");
  append_json_string(out, value);
}

void append_json_context(std::string& out, const Context& context, InJson PartRow::* place) {
  const auto append_all = [&](InJson wanted) {
    context.for_each([&](const PartRow& row, ByteView value) {
      if (row.*place == wanted) append_json_member(out, row.name, value);
    });
  };
  append_all(InJson::top);
  const size_t member = out.size(), object = out.append(",\"fields\":").size();
  append_all(InJson::fields);
  if (out.size() == object) return out.resize(member);
  out[object] = '{';
  out.push_back('}');
}

std::string mqtt_properties(const event::Block& block, size_t offset, const Here& here) {
  const event::Details details = event::details_at(block, offset);
  std::string out;
  Context(block, here, details.fields).for_each([&out](const PartRow& row, ByteView value) {
    if (value.size() <= UINT16_MAX && mqtt::utf8_valid(value)) mqtt::put_user_property(out, row.header, value);
  });
  if (!details.time_ns) return out;
  std::string time;
  event::append_time(time, *details.time_ns);
  mqtt::put_user_property(out, kEventTimeHeader, time);
  return out;
}

}  // namespace ph::envelope

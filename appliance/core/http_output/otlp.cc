// The numbers of fields are those of logs.proto, logs_service.proto, resource.proto and common.proto in
// opentelemetry-proto.
#include "core/http_output/otlp.h"

#include <algorithm>
#include <array>
#include <boost/json.hpp>
#include <charconv>
#include <map>
#include <optional>
#include <protozero/pbf_reader.hpp>
#include <protozero/pbf_writer.hpp>

#include "base/utf8.h"

namespace ph::post {
namespace {

using Fields = protozero::pbf_writer;
using JsonObject = boost::json::object;
using JsonValue = boost::json::value;

void put_text(std::string& message, uint32_t number, ByteView text) {
  Fields(message).add_bytes(number, text.data(), text.size());
}

/// Returns an AnyValue. A server refuses a whole request with a string that is no UTF-8.
std::string any_text(ByteView text) {
  std::string out;
  put_text(out, is_utf8(text) ? 1 : 7, text);
  return out;
}

void put_pair(std::string& message, uint32_t number, ByteView key, ByteView any_value) {
  std::string pair;
  put_text(pair, 1, key);
  put_text(pair, 2, any_value);
  put_text(message, number, pair);
}

void put_attribute(std::string& message, uint32_t number, ByteView key, ByteView text) {
  if (!text.empty()) put_pair(message, number, key, any_text(text));
}

std::string any_json(const JsonValue& value);

void put_pairs(std::string& message, uint32_t number, const JsonValue* pairs) {
  if (!pairs || !pairs->is_object()) return;
  for (const auto& pair : pairs->get_object()) put_pair(message, number, pair.key(), any_json(pair.value()));
}

std::string any_json(const JsonValue& value) {
  std::string out, inner;
  if (value.is_string()) return any_text(value.get_string());
  if (value.is_bool()) Fields(out).add_bool(2, value.get_bool());
  if (value.is_int64()) Fields(out).add_int64(3, value.get_int64());
  if (value.is_double() || value.is_uint64()) Fields(out).add_double(4, value.to_number<double>());
  if (value.is_array())
    for (const JsonValue& element : value.get_array()) put_text(inner, 1, any_json(element));
  put_pairs(inner, 1, &value);
  if (value.is_structured()) put_text(out, value.is_array() ? 5 : 6, inner);
  return out;
}

ByteView text_member(const JsonObject& in, ByteView name) {
  const JsonValue* const value = in.if_contains(name);
  return value && value->is_string() ? ByteView(value->get_string()) : ByteView();
}

void put_text_member(std::string& message, uint32_t number, const JsonObject& in, ByteView name) {
  if (const ByteView text = text_member(in, name); !text.empty()) put_text(message, number, text);
}

/// Reads "2026-12-27T07:36:59.123456789Z".
std::optional<uint64_t> nanoseconds_of(ByteView text) {
  constexpr ByteView kShape = "0000-00-00T00:00:00.000000000Z";
  const auto fits = [](char c, char shape) { return shape == '0' ? c >= '0' && c <= '9' : c == shape; };
  if (!std::ranges::equal(text, kShape, fits)) return std::nullopt;
  const auto number = [text](size_t at, size_t size) {
    unsigned value = 0;
    std::from_chars(text.data() + at, text.data() + at + size, value);
    return value;
  };
  const std::chrono::sys_days day = std::chrono::year(static_cast<int>(number(0, 4))) /
                                    std::chrono::month(number(5, 2)) / std::chrono::day(number(8, 2));
  const auto hours = static_cast<uint64_t>(day.time_since_epoch().count()) * 24 + number(11, 2);
  return ((hours * 60 + number(14, 2)) * 60 + number(17, 2)) * 1'000'000'000 + number(20, 9);
}

std::optional<std::string> id_bytes(ByteView hex, size_t size) {
  if (hex.size() != 2 * size || !std::ranges::all_of(hex, [](char c) { return hex_digit(c) >= 0; }))
    return std::nullopt;
  std::string out;
  for (size_t at = 0; at < hex.size(); at += 2)
    out.push_back(static_cast<char>(hex_digit(hex[at]) * 16 + hex_digit(hex[at + 1])));
  return out;
}

/// Returns true if a record can hold each member of the object, so that the conversion loses none.
bool is_log_record(const JsonObject& line) {
  const auto fits = [](const boost::json::key_value_pair& member) {
    const ByteView name = member.key();
    const JsonValue& value = member.value();
    const ByteView text = value.is_string() ? ByteView(value.get_string()) : ByteView();
    if (name == "time" || name == "observed_time") return nanoseconds_of(text).has_value();
    if (name == "trace_id" || name == "span_id") return id_bytes(text, name == "trace_id" ? 16 : 8).has_value();
    if (name == "severity" || name == "event_name" || name == "resource_schema_url") return value.is_string();
    if (name == "attributes" || name == "resource" || name == "scope") return value.is_object();
    const bool count = name == "severity_number" || name == "dropped_attributes" || name == "flags";
    return count ? value.is_int64() : name == "body";
  };
  return line.contains("body") && line.size() > 1 && std::ranges::all_of(line, fits);
}

/// The fields of a ResourceLogs and a ScopeLogs without their lists, and those of a LogRecord.
struct Record {
  std::string resource;
  std::string scope;
  std::string fields;
  bool has_uid = false;
};

Record restored_record(const JsonObject& line) {
  Record out;
  Fields fields(out.fields);
  const auto number = [&line](ByteView name) {
    const JsonValue* const value = line.if_contains(name);
    return value ? static_cast<uint32_t>(value->get_int64()) : 0;
  };
  if (const auto time = nanoseconds_of(text_member(line, "time"))) fields.add_fixed64(1, *time);
  if (const auto time = nanoseconds_of(text_member(line, "observed_time"))) fields.add_fixed64(11, *time);
  if (const uint32_t severity = number("severity_number")) fields.add_uint32(2, severity);
  put_text_member(out.fields, 3, line, "severity");
  if (const JsonValue& body = line.at("body"); !body.is_null()) put_text(out.fields, 5, any_json(body));
  const JsonValue* const attributes = line.if_contains("attributes");
  put_pairs(out.fields, 6, attributes);
  out.has_uid = attributes && attributes->get_object().contains("log.record.uid");
  if (const uint32_t dropped = number("dropped_attributes")) fields.add_uint32(7, dropped);
  if (const uint32_t flags = number("flags")) fields.add_fixed32(8, flags);
  if (const auto id = id_bytes(text_member(line, "trace_id"), 16)) put_text(out.fields, 9, *id);
  if (const auto id = id_bytes(text_member(line, "span_id"), 8)) put_text(out.fields, 10, *id);
  put_text_member(out.fields, 12, line, "event_name");

  std::string inner;
  put_pairs(inner, 1, line.if_contains("resource"));
  put_text(out.resource, 1, inner);
  put_text_member(out.resource, 3, line, "resource_schema_url");
  if (const JsonValue* const scope = line.if_contains("scope")) {
    inner.clear();
    put_text_member(inner, 1, scope->get_object(), "name");
    put_text_member(inner, 2, scope->get_object(), "version");
    put_pairs(inner, 3, scope->get_object().if_contains("attributes"));
    put_text(out.scope, 1, inner);
    put_text_member(out.scope, 3, scope->get_object(), "schema_url");
  }
  return out;
}

std::optional<Record> restored_record(ByteView line) {
  if (!line.starts_with("{\"") || !line.contains("\"body\":")) return std::nullopt;
  std::array<unsigned char, 4096> buffer;
  boost::json::monotonic_resource memory(buffer.data(), buffer.size());
  boost::system::error_code failed;
  const JsonValue parsed = boost::json::parse(line, failed, &memory);
  if (failed || !is_log_record(parsed.get_object())) return std::nullopt;
  return restored_record(parsed.get_object());
}

std::string resource_of(const event::Block& block, const envelope::Here& here) {
  std::string attributes, out;
  put_attribute(attributes, 1, "service.name", block.category);
  put_attribute(attributes, 1, "host.name", envelope::node_of(block, here));
  put_attribute(attributes, 1, "posthouse.site", envelope::site_of(block, here.site));
  put_text(out, 1, attributes);
  return out;
}

Record plain_record(const Piece& one) {
  const event::Block& block = one.entry->block;
  Record out;
  Fields(out.fields).add_fixed64(11, static_cast<uint64_t>(one.time_ns));
  put_text(out.fields, 5, any_text(one.line()));
  put_attribute(out.fields, 6, "log.file.path", block.file);
  put_attribute(out.fields, 6, "messaging.destination.name", block.topic);
  return out;
}

/// Returns the last field with this number that is a text or a message.
ByteView sized_field_of(ByteView message, uint32_t number) {
  ByteView out;
  for (protozero::pbf_reader in(message.data(), message.size());
       in.next(number, protozero::pbf_wire_type::length_delimited);) {
    const protozero::data_view view = in.get_view();
    out = {view.data(), view.size()};
  }
  return out;
}

}  // namespace

std::string otlp_body(const Request& request, const envelope::Here& here) {
  std::map<std::string, std::map<std::string, std::string>> records;  // by resource and scope
  for (const Piece& piece : request.pieces) {
    const std::string resource = resource_of(piece.entry->block, here);
    for_each_event(piece, [&](const Piece& one) {
      std::optional<Record> restored = restored_record(one.line());
      Record record = restored ? std::move(*restored) : plain_record(one);
      std::string id;
      envelope::append_id(id, one.entry->block, one.offset);
      if (!record.has_uid) put_attribute(record.fields, 6, "log.record.uid", id);
      put_text(records[record.resource.empty() ? resource : record.resource][record.scope], 2, record.fields);
    });
  }
  std::string out;
  for (const auto& [resource, scopes] : records) {
    std::string resource_logs = resource;
    for (const auto& [scope, list] : scopes) put_text(resource_logs, 2, scope + list);
    put_text(out, 1, resource_logs);
  }
  return out;
}

OtlpPartialSuccess read_otlp_response(ByteView body) {
  try {
    const ByteView partial = sized_field_of(body, 1);
    OtlpPartialSuccess out{.message = std::string(sized_field_of(partial, 2))};
    for (protozero::pbf_reader in(partial.data(), partial.size()); in.next(1, protozero::pbf_wire_type::varint);)
      out.rejected = static_cast<uint64_t>(std::max<int64_t>(in.get_int64(), 0));
    return out;
  } catch (const protozero::exception&) {
    return {};
  }
}

ByteView otlp_status_message(ByteView body) {
  try {
    const ByteView message = sized_field_of(body, 2);
    return message.empty() ? body : message;
  } catch (const protozero::exception&) {
    return body;
  }
}

}  // namespace ph::post

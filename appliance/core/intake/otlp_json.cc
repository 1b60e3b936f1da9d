#include "core/intake/otlp_json.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>
#include <charconv>
#include <new>
#include <optional>
#include <protozero/pbf_writer.hpp>

#include "base/base64.h"
#include "base/coding.h"
#include "base/hex.h"
#include "base/saved_text.h"
#include "core/intake/json_parts.h"

namespace ph::intake {
namespace {

namespace json = boost::json;

enum class Proto : uint8_t { request, resource_logs, resource, scope_logs, scope, record, pair, value, array, pairs };
enum class Form : uint8_t { message, messages, text, flag, integer, fixed32, fixed64, real, hex, base64 };

struct ProtoField {
  Proto of;
  std::string_view name;
  uint32_t number;
  Form form;
  Proto inner = Proto::request;  // of a message
};
constexpr ProtoField kProtoFields[] = {
    {Proto::value, "stringValue", 1, Form::text},
    {Proto::value, "boolValue", 2, Form::flag},
    {Proto::value, "intValue", 3, Form::integer},
    {Proto::value, "doubleValue", 4, Form::real},
    {Proto::value, "arrayValue", 5, Form::message, Proto::array},
    {Proto::value, "kvlistValue", 6, Form::message, Proto::pairs},
    {Proto::value, "bytesValue", 7, Form::base64},
    {Proto::pair, "key", 1, Form::text},
    {Proto::pair, "value", 2, Form::message, Proto::value},
    {Proto::array, "values", 1, Form::messages, Proto::value},
    {Proto::pairs, "values", 1, Form::messages, Proto::pair},
    {Proto::record, "timeUnixNano", 1, Form::fixed64},
    {Proto::record, "severityNumber", 2, Form::integer},
    {Proto::record, "severityText", 3, Form::text},
    {Proto::record, "body", 5, Form::message, Proto::value},
    {Proto::record, "attributes", 6, Form::messages, Proto::pair},
    {Proto::record, "droppedAttributesCount", 7, Form::integer},
    {Proto::record, "flags", 8, Form::fixed32},
    {Proto::record, "traceId", 9, Form::hex},
    {Proto::record, "spanId", 10, Form::hex},
    {Proto::record, "observedTimeUnixNano", 11, Form::fixed64},
    {Proto::record, "eventName", 12, Form::text},
    {Proto::scope, "name", 1, Form::text},
    {Proto::scope, "version", 2, Form::text},
    {Proto::scope, "attributes", 3, Form::messages, Proto::pair},
    {Proto::scope, "droppedAttributesCount", 4, Form::integer},
    {Proto::scope_logs, "scope", 1, Form::message, Proto::scope},
    {Proto::scope_logs, "logRecords", 2, Form::messages, Proto::record},
    {Proto::scope_logs, "schemaUrl", 3, Form::text},
    {Proto::resource, "attributes", 1, Form::messages, Proto::pair},
    {Proto::resource, "droppedAttributesCount", 2, Form::integer},
    {Proto::resource_logs, "resource", 1, Form::message, Proto::resource},
    {Proto::resource_logs, "scopeLogs", 2, Form::messages, Proto::scope_logs},
    {Proto::resource_logs, "schemaUrl", 3, Form::text},
    {Proto::request, "resourceLogs", 1, Form::messages, Proto::resource_logs},
};

/// Names that the protocol does not permit. To skip them would acknowledge records that are not stored.
constexpr std::string_view kWrongNames[] = {"resource_logs", "scope_logs", "log_records", "instrumentationLibraryLogs"};

/// Limits the memory of a parsed document, which can be 30 times the size of its text.
class DocumentMemory final : public json::memory_resource {
 public:
  explicit DocumentMemory(size_t bytes_max) : left_(bytes_max) {}

 private:
  // Boost.JSON frees a key with another alignment than it allocated it with, so both calls use the default alignment.
  void* do_allocate(size_t bytes, size_t /*alignment*/) override {
    if (bytes > left_) throw std::bad_alloc();
    left_ -= bytes;
    return ::operator new(bytes);
  }
  void do_deallocate(void* at, size_t bytes, size_t /*alignment*/) override {
    left_ += bytes;
    ::operator delete(at);
  }
  bool do_is_equal(const json::memory_resource& other) const noexcept override { return this == &other; }

  size_t left_;
};

/// Numbers may be written as text, and 64-bit ones should be.
template <class Number>
std::optional<Number> proto_number(const json::value& from) {
  if (const json::string* text = from.if_string()) {
    Number number{};
    const auto [end, fault] = std::from_chars(text->begin(), text->end(), number);
    return fault == std::errc() && end == text->end() ? std::optional(number) : std::nullopt;
  }
  boost::system::error_code failed;
  const auto number = from.to_number<Number>(failed);
  return failed ? std::nullopt : std::optional(number);
}

std::optional<std::string> proto_bytes(const json::value& from, Form form) {
  if (!from.is_string()) return std::nullopt;
  std::string text(from.get_string().subview());
  if (form == Form::text) return text;
  if (form == Form::base64) {  // either alphabet, with or without padding
    std::erase(text, '=');
    std::ranges::replace(text, '+', '-');
    std::ranges::replace(text, '/', '_');
    return security::base64url_decode(text);
  }
  return from_hex(text);
}

std::unexpected<Error> not_of_form(std::string_view form) {
  return fail(errors::malformed, fmt::format(" must be {}", form));
}

template <class Number>
Result<> add_number(const json::value& from, uint32_t field, protozero::pbf_writer& to,
                    void (protozero::pbf_writer::*add)(uint32_t, Number)) {
  const auto number = proto_number<Number>(from);
  if (!number) return not_of_form("a number in the range of its type");
  (to.*add)(field, *number);
  return {};
}

Result<std::string> proto_message(const json::value& from, Proto type);

Result<> add_proto_message(const json::value& from, const ProtoField& field, protozero::pbf_writer& to) {
  PH_ASSIGN(const std::string message, proto_message(from, field.inner));
  to.add_message(field.number, message);
  return {};
}

Result<> add_proto_field(const json::value& from, const ProtoField& field, protozero::pbf_writer& to) {
  using Writer = protozero::pbf_writer;
  switch (field.form) {
    case Form::message:
      return add_proto_message(from, field, to);
    case Form::messages:
      if (!from.is_array()) return not_of_form("an array");
      for (size_t i = 0; i < from.get_array().size(); ++i)
        if (const auto added = add_proto_message(from.get_array()[i], field, to); !added)
          return fail(errors::malformed, fmt::format("[{}]{}", i, added.error().detail));
      return {};
    case Form::flag:
      if (!from.is_bool()) return not_of_form("true or false");
      to.add_bool(field.number, from.get_bool());
      return {};
    case Form::integer:
      return add_number<int64_t>(from, field.number, to, &Writer::add_int64);
    case Form::fixed32:
      return add_number<uint32_t>(from, field.number, to, &Writer::add_fixed32);
    case Form::fixed64:
      return add_number<uint64_t>(from, field.number, to, &Writer::add_fixed64);
    case Form::real:
      return add_number<double>(from, field.number, to, &Writer::add_double);
    case Form::text:
    case Form::hex:
    case Form::base64:
      break;
  }
  const auto bytes = proto_bytes(from, field.form);
  if (!bytes) return not_of_form(field.form == Form::text ? "a string" : field.form == Form::hex ? "hex" : "base64");
  to.add_bytes(field.number, *bytes);
  return {};
}

/// Returns null for a member that is skipped.
Result<const ProtoField*> find_proto_field(Proto type, std::string_view name) {
  const auto* const field =
      std::ranges::find_if(kProtoFields, [&](const ProtoField& f) { return f.of == type && f.name == name; });
  if (field != std::end(kProtoFields)) return field;
  if (std::ranges::find(kWrongNames, name) == std::end(kWrongNames)) return nullptr;
  return fail(errors::malformed, fmt::format(".{} is no name of OTLP 1.0, whose names are like logRecords", name));
}

Result<std::string> proto_message(const json::value& from, Proto type) {
  if (!from.is_object()) return not_of_form("an object");
  std::string out;
  protozero::pbf_writer to(out);
  for (const json::key_value_pair& member : from.get_object()) {
    const std::string_view name = member.key();
    PH_ASSIGN(const ProtoField* const field, find_proto_field(type, name));
    if (!field || member.value().is_null()) continue;
    if (const auto added = add_proto_field(member.value(), *field, to); !added)
      return fail(errors::malformed, fmt::format(".{}{}", name, added.error().detail));
  }
  return out;
}

/// Puts the number of each "doubleValue" into quotes, so that std::from_chars reads it. Boost.JSON 1.81 can be wrong in
/// the last digit.
std::string with_quoted_doubles(ByteView text) {
  constexpr ByteView kKey = R"("doubleValue")";
  std::string out;
  size_t copied = 0;
  for (size_t at = text.find(kKey); at != ByteView::npos; at = text.find(kKey, at + kKey.size())) {
    const size_t first = text.find_first_not_of(" \t\r\n:", at + kKey.size());
    if (first == ByteView::npos) break;
    double number = 0;
    const auto [end, fault] = std::from_chars(text.data() + first, text.data() + text.size(), number);
    if (fault != std::errc()) continue;
    out.append(text.substr(copied, first - copied)).append("\"").append(text.data() + first, end).append("\"");
    copied = static_cast<size_t>(end - text.data());
  }
  return out.append(text.substr(copied));
}

/// Walks through the outer levels of a request, and parses each record alone. The memory is thus that of one record.
class RequestTranslator {
 public:
  RequestTranslator(ByteView body, Doubles doubles)
      : doubles_(doubles), memory_(std::min(kMemoryLeast + kMemoryPerByte * body.size(), kMemoryMost)) {}

  Result<std::string> outer_message(ByteView text, Proto type, const std::string& path) {
    std::string out;
    protozero::pbf_writer to(out);
    PH_TRY(each_part(text, '{', path, [&](ByteView member) { return add_member(member, type, path, to); }));
    return out;
  }

 private:
  static constexpr size_t kMemoryLeast = 1UL << 20, kMemoryPerByte = 12, kMemoryMost = 64UL << 20;
  static constexpr size_t kDepthMax = 272;     // a level of AnyValue has up to four
  static constexpr size_t kFaultsMax = 65536;  // the reason of a fault can be 40 times as long as its record
  static constexpr size_t kMembersMax = 32;    // of an invalid record, which are parsed one by one

  template <class Value>
  static Result<Value> at_path(Result<Value> result, const std::string& path) {
    if (!result) result.error().detail.insert(0, path);
    return result;
  }

  Result<json::value> parse(ByteView text) {
    try {
      json::parse_options options;
      options.max_depth = kDepthMax;
      options.allow_invalid_utf8 = true;
      json::parser parser(&memory_, options);
      parser.reset(&memory_);
      boost::system::error_code failed;
      const size_t read = parser.write(text, failed);
      if (failed) return fail(errors::malformed, fmt::format(": byte {} is no JSON: {}", read + 1, failed.message()));
      return parser.release();
    } catch (const std::bad_alloc&) {
      return fail(errors::too_large, ": the JSON has too many values for its size");
    }
  }

  Result<> each_part(ByteView text, char opening, const std::string& path,
                     const std::function<Result<>(ByteView)>& visit) {
    Result<> outcome;
    const auto proceed = [&](ByteView part) {
      if (!part.empty()) outcome = visit(part);
      return !part.empty() && outcome.has_value();
    };
    if (text.starts_with(opening) && for_each_json_part(text, proceed) == text.size()) return {};
    if (!outcome) return outcome;
    PH_TRY(at_path(parse(text), path));
    return at_path<void>(not_of_form(opening == '{' ? "an object" : "an array"), path);
  }

  Result<> add_member(ByteView member, Proto type, const std::string& parent, protozero::pbf_writer& to) {
    const size_t key_size = json_string_size(member).value_or(0);
    const auto key = parse(member.substr(0, key_size));
    ByteView text = without_json_space(member.substr(key_size));
    if (!key || !text.starts_with(':')) return at_path<void>(not_of_form("an object of JSON"), parent);
    text = without_json_space(text.substr(1));
    PH_ASSIGN(const ProtoField* const field, at_path(find_proto_field(type, key->get_string().subview()), parent));
    if (text == "null") return {};
    const std::string path = fmt::format("{}.{}", parent, field ? field->name : "*");
    if (field && field->form == Form::message) return add_message(text, *field, path, to);
    if (size_t index = 0; field && field->form == Form::messages)
      return each_part(text, '[', path, [&](ByteView element) {
        return add_message(element, *field, fmt::format("{}[{}]", path, index++), to);
      });
    PH_ASSIGN(const json::value value, at_path(parse(text), path));
    return field ? at_path(add_proto_field(value, *field, to), path) : Result<>();
  }

  Result<std::string> inner_message(ByteView text, Proto type) {
    PH_ASSIGN(const json::value value, doubles_ == Doubles::exact ? parse(with_quoted_doubles(text)) : parse(text));
    return proto_message(value, type);
  }

  std::string valid_members(ByteView record) {
    std::string out;
    size_t members = 0;
    for_each_json_part(record, [&](ByteView member) {
      out += inner_message(fmt::format("{{{}}}", member), Proto::record).value_or("");
      return ++members < kMembersMax;
    });
    return out;
  }

  Result<> add_message(ByteView text, const ProtoField& field, const std::string& path, protozero::pbf_writer& to) {
    const bool outer = field.inner == Proto::resource_logs || field.inner == Proto::scope_logs;
    auto message = outer ? outer_message(text, field.inner, path) : at_path(inner_message(text, field.inner), path);
    if (!message && (outer || ++faults_ > kFaultsMax)) return std::unexpected(message.error());
    if (!message) {
      std::string marked = "\x07";
      put_sized(marked, message.error().detail);
      message = field.inner == Proto::record ? marked + valid_members(text) : marked;
    }
    to.add_message(field.number, *message);
    return {};
  }

  const Doubles doubles_;
  DocumentMemory memory_;
  size_t faults_ = 0;
};

}  // namespace

Result<std::string> otlp_json_to_protobuf(ByteView text, Doubles doubles) {
  text = without_utf8_mark(text);
  const auto repaired = without_half_pairs(text);
  if (repaired) text = *repaired;
  return RequestTranslator(text, doubles).outer_message(without_json_space(text), Proto::request, "body");
}

}  // namespace ph::intake

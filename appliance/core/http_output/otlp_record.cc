// The numbers of fields are those of logs.proto, resource.proto and common.proto in opentelemetry-proto.
#include "core/http_output/otlp_record.h"

#include <algorithm>
#include <bit>
#include <charconv>
#include <chrono>
#include <optional>
#include <utility>

#include "base/base64.h"
#include "base/hex.h"
#include "base/number_text.h"
#include "codec/event/otlp_hints.h"
#include "codec/json/scan.h"
#include "core/http_output/protobuf.h"

namespace ph::post {
namespace {

using event::OtlpType;
using protobuf::put_fixed_number, protobuf::put_message, protobuf::put_number, protobuf::put_text;

/// Reads JSON, and also a word in the place of a value, as a mask leaves it of a number.
struct JsonCursor {
  ByteView rest;
  bool ok = true;

  static bool is_space(char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }
  char peek() {
    while (!rest.empty() && is_space(rest[0])) rest.remove_prefix(1);
    return rest.empty() ? '\0' : rest[0];
  }
  bool take(char c) {
    if (peek() != c) return false;
    rest.remove_prefix(1);
    return true;
  }
  /// Takes a string with its quotes, or a word.
  ByteView scalar() {
    size_t end = 0;
    if (peek() == '"') {
      do end = rest.find('"', end + 1);
      while (end != ByteView::npos && (end - rest.find_last_not_of('\\', end - 1)) % 2 == 0);
      end = end == ByteView::npos ? 0 : end + 1;
    } else {
      while (end < rest.size() && !is_space(rest[end]) && rest[end] != ',' && rest[end] != '}' && rest[end] != ']')
        ++end;
    }
    ok = ok && end > 0;
    return std::exchange(rest, rest.substr(end)).substr(0, end);
  }
  /// Takes an array or an object. visit(key) takes each value; a key has its quotes.
  template <class Visit>
  void items(char open, const Visit& visit) {
    const char close = open == '{' ? '}' : ']';
    ok = ok && take(open);
    if (!ok || take(close)) return;
    do {
      const ByteView key = open == '{' ? scalar() : ByteView();
      ok = ok && (open != '{' || (key[0] == '"' && take(':')));
      if (ok) visit(key);
    } while (ok && take(','));
    ok = ok && take(close);
  }
  /// Takes any value, and returns its text.
  ByteView value(int depth = 0) {
    const char first = peek();
    if (first != '{' && first != '[') return scalar();
    const char* const begin = rest.data();
    ok = ok && depth <= event::kOtlpDepthMax + 1;
    items(first, [&](ByteView) { value(depth + 1); });
    return {begin, rest.data()};
  }
};

/// The values of a line as they are written; empty: missing.
struct RecordMembers {
  ByteView time, observed_time, severity, severity_number, event_name, body, attributes, dropped_attributes, trace_id,
      span_id, flags, scope, resource, resource_schema_url;
};
constexpr std::pair<ByteView, ByteView RecordMembers::*> kRecordMembers[] = {
    {"time", &RecordMembers::time},
    {"observed_time", &RecordMembers::observed_time},
    {"severity", &RecordMembers::severity},
    {"severity_number", &RecordMembers::severity_number},
    {"event_name", &RecordMembers::event_name},
    {"body", &RecordMembers::body},
    {"attributes", &RecordMembers::attributes},
    {"dropped_attributes", &RecordMembers::dropped_attributes},
    {"trace_id", &RecordMembers::trace_id},
    {"span_id", &RecordMembers::span_id},
    {"flags", &RecordMembers::flags},
    {"scope", &RecordMembers::scope},
    {"resource", &RecordMembers::resource},
    {"resource_schema_url", &RecordMembers::resource_schema_url},

};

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

/// Writes the members of one record, scope or resource. JsonCursor::value() has checked their structure and depth.
class MemberWriter {
 public:
  MemberWriter(std::string& out, ByteView types, std::string& scratch) : out_(out), types_(types), scratch_(scratch) {
    out.clear();
  }

  bool ok() const { return ok_; }
  bool types_fit() const { return types_.empty() || scalars_ == types_.size(); }

  void time(uint32_t field, ByteView value) {
    if (!value.empty()) put_fixed_number(out_, field, checked(nanoseconds_of(between_quotes(value))));
  }
  uint32_t count(ByteView value) {
    return value.empty() ? 0 : static_cast<uint32_t>(checked(parse_number<int64_t>(value)));
  }
  void text(uint32_t field, ByteView value) {
    if (value.empty() || value == "\"\"") return;
    ok_ = ok_ && value[0] == '"';
    put_name(field, value);
  }
  /// A collector refuses a whole request with an id of another size.
  void id(uint32_t field, ByteView value, size_t size) {
    if (value.empty()) return;
    const std::string bytes = from_hex(between_quotes(value)).value_or("");
    ok_ = ok_ && bytes.size() == size;
    protobuf::put_head(out_, field, size);
    if (ok_) out_.append(bytes);
  }
  void body(ByteView value) {
    JsonCursor in{value};
    put_any(5, in, true);
  }
  /// Returns true if the attributes have the id of the record.
  bool attributes(uint32_t field, ByteView value) {
    if (value.empty()) return false;
    JsonCursor in{value};
    const bool has_uid = put_pairs(field, in);
    ok_ = ok_ && in.ok;
    return has_uid;
  }

 private:
  template <class Number>
  Number checked(std::optional<Number> number) {
    ok_ = ok_ && number.has_value();
    return number.value_or(0);
  }

  ByteView text_of(ByteView scalar) {
    if (scalar[0] != '"') return scalar;
    if (!scalar.contains('\\') || scan_json(scalar) == JsonCheck::invalid) return between_quotes(scalar);
    scratch_.clear();
    append_unescaped(scratch_, between_quotes(scalar));
    return scratch_;
  }

  void put_name(uint32_t field, ByteView scalar) {
    const ByteView name = text_of(scalar);
    ok_ = ok_ && is_utf8(name);
    put_text(out_, field, name);
  }

  bool put_pairs(uint32_t field, JsonCursor& in) {
    bool has_uid = false;
    in.items('{', [&](ByteView key) {
      has_uid |= key == "\"log.record.uid\"";
      put_message(out_, field, [&] {
        put_name(1, key);
        put_any(2, in, false);
      });
    });
    return has_uid;
  }

  void put_any(uint32_t field, JsonCursor& in, bool is_body) {
    const char first = in.peek();
    if (first != '{' && first != '[') return put_scalar(field, in.scalar(), is_body);
    put_message(out_, field, [&] {
      if (first == '{') return put_message(out_, 6, [&] { put_pairs(1, in); });
      put_message(out_, 5, [&] { in.items('[', [&](ByteView) { put_any(1, in, false); }); });
    });
  }

  /// A value that no longer has the form of its type, because of a mask, becomes a string.
  void put_scalar(uint32_t field, ByteView scalar, bool is_body) {
    const auto type = scalars_ < types_.size() ? static_cast<OtlpType>(types_[scalars_]) : OtlpType::plain;
    ++scalars_;
    if (scalar == "null") {
      if (is_body ? type == OtlpType::empty : type != OtlpType::absent) protobuf::put_head(out_, field, 0);
      return;
    }
    if (scalar == "true" || scalar == "false")
      return put_message(out_, field, [&] { put_number(out_, 2, scalar == "true"); });
    const ByteView content = text_of(scalar);
    const bool quoted = scalar[0] == '"';
    if (const auto whole = quoted || type == OtlpType::real ? std::nullopt : parse_number<int64_t>(content))
      return put_message(out_, field, [&] { put_number(out_, 3, static_cast<uint64_t>(*whole)); });
    if (double real = 0; !quoted || type == OtlpType::real) {
      const auto [end, fault] = std::from_chars(content.begin(), content.end(), real);
      if (fault == std::errc() && end == content.end())
        return put_message(out_, field, [&] { put_fixed_number(out_, 4, std::bit_cast<uint64_t>(real)); });
    }
    if (const auto bytes = type == OtlpType::bytes ? security::base64_decode(content) : std::nullopt)
      return put_message(out_, field, [&] { put_text(out_, 7, *bytes); });
    protobuf::put_any_text(out_, field, content);
  }

  std::string& out_;
  const ByteView types_;
  std::string& scratch_;
  size_t scalars_ = 0;
  bool ok_ = true;
};

/// Replaces `out` by the result of write(writer). If a mask has removed values, the types belong to others.
template <class Write>
bool write_members(std::string& out, ByteView types, std::string& scratch, const Write& write) {
  MemberWriter writer(out, types, scratch);
  write(writer);
  return writer.types_fit() ? writer.ok() : write_members(out, {}, scratch, write);
}

bool write_scope(std::string& out, ByteView object, const event::OtlpHints& hints, std::string& scratch) {
  out.clear();
  if (object.empty() && hints.dropped_attributes == 0) return true;
  ByteView name, version, attributes, schema_url;
  JsonCursor in{object.empty() ? "{}" : object};
  in.items('{', [&](ByteView key) {
    const ByteView value = in.value();
    if (key == "\"name\"") name = value;
    if (key == "\"version\"") version = value;
    if (key == "\"attributes\"") attributes = value;
    if (key == "\"schema_url\"") schema_url = value;
  });
  return in.ok && write_members(out, hints.types, scratch, [&](MemberWriter& to) {
           put_message(out, 1, [&] {
             to.text(1, name);
             to.text(2, version);
             to.attributes(3, attributes);
             if (hints.dropped_attributes > 0) put_number(out, 4, hints.dropped_attributes);
           });
           to.text(3, schema_url);
         });
}

bool write_resource(std::string& out, const RecordMembers& line, const event::OtlpHints& hints, std::string& scratch) {
  return write_members(out, hints.types, scratch, [&](MemberWriter& to) {
    put_message(out, 1, [&] {
      to.attributes(1, line.resource);
      if (hints.dropped_attributes > 0) put_number(out, 2, hints.dropped_attributes);
    });
    to.text(3, line.resource_schema_url);
  });
}

}  // namespace

bool RestoredRecord::read(ByteView line, ByteView hints, uint64_t time_ns) {
  if (!line.starts_with("{\"")) return false;
  Reader parts(hints);
  const event::OtlpHints own = event::read_otlp_hints(parts);
  RecordMembers members;
  ByteView shared;
  bool known = false;
  JsonCursor in{line};
  in.items('{', [&](ByteView key) {
    const ByteView name = between_quotes(key);
    if (!hints.empty() && shared.empty() && (name == "scope" || name == "resource")) {
      shared = {key.begin(), line.end()};
      known = shared == shared_text_ && parts.rest() == shared_hints_;
      if (known) return in.rest.remove_prefix(in.rest.rfind('}'));
    }
    const auto* const member = std::ranges::find(kRecordMembers, name, [](const auto& each) { return each.first; });
    in.ok = member != std::end(kRecordMembers);
    if (in.ok) members.*member->second = in.value();
  });
  if (!in.ok || members.body.empty() || !std::ranges::all_of(in.rest, JsonCursor::is_space)) return false;
  if (!known) {
    shared_text_ = {};
    shared_hints_ = parts.rest();
    if (!write_scope(scope, members.scope, event::read_otlp_hints(parts), scratch_) ||
        !write_resource(resource, members, event::read_otlp_hints(parts), scratch_))
      return false;
    shared_text_ = shared;
  }
  has_time = time_ns != 0 || !members.time.empty() || !members.observed_time.empty();
  return write_members(fields, own.types, scratch_, [&](MemberWriter& to) {
    time_ns != 0 ? put_fixed_number(fields, 1, time_ns) : to.time(1, members.time);
    to.time(11, members.observed_time);
    if (const uint32_t severity = to.count(members.severity_number)) put_number(fields, 2, severity);
    to.text(3, members.severity);
    to.body(members.body);
    has_uid = to.attributes(6, members.attributes);
    if (const uint32_t dropped = to.count(members.dropped_attributes)) put_number(fields, 7, dropped);
    if (const uint32_t flags = to.count(members.flags)) put_fixed_number(fields, 8, flags);
    to.id(9, members.trace_id, 16);
    to.id(10, members.span_id, 8);
    to.text(12, members.event_name);
  });
}

}  // namespace ph::post

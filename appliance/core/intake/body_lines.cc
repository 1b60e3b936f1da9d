#include "core/intake/body_lines.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json/basic_parser_impl.hpp>

#include "base/ascii.h"
#include "base/saved_text.h"
#include "core/intake/json_parts.h"

namespace ph::intake {
namespace {

namespace json = boost::json;
using boost::system::error_code;

constexpr ByteView kJsonSpace = " \t\r\n";
constexpr size_t kJsonDepthMax = 256;

/// Accepts each part of a document, so that the parser checks it without building it.
struct JsonChecker {
  static constexpr size_t max_object_size = SIZE_MAX, max_array_size = SIZE_MAX, max_key_size = SIZE_MAX,
                          max_string_size = SIZE_MAX;
  // clang-format off
  static bool on_document_begin(error_code&) { return true; }
  static bool on_document_end(error_code&) { return true; }
  static bool on_object_begin(error_code&) { return true; }
  static bool on_object_end(size_t, error_code&) { return true; }
  static bool on_array_begin(error_code&) { return true; }
  static bool on_array_end(size_t, error_code&) { return true; }
  static bool on_key_part(json::string_view, size_t, error_code&) { return true; }
  static bool on_key(json::string_view, size_t, error_code&) { return true; }
  static bool on_string_part(json::string_view, size_t, error_code&) { return true; }
  static bool on_string(json::string_view, size_t, error_code&) { return true; }
  static bool on_number_part(json::string_view, error_code&) { return true; }
  static bool on_int64(int64_t, json::string_view, error_code&) { return true; }
  static bool on_uint64(uint64_t, json::string_view, error_code&) { return true; }
  static bool on_double(double, json::string_view, error_code&) { return true; }
  static bool on_bool(bool, error_code&) { return true; }
  static bool on_null(error_code&) { return true; }
  static bool on_comment_part(json::string_view, error_code&) { return true; }
  static bool on_comment(json::string_view, error_code&) { return true; }
  // clang-format on
};

/// Checks the values in one body.
class JsonBody {
 public:
  struct Checked {
    size_t size = 0;  // of the value with the space behind it, or up to the fault
    error_code failed;
  };

  explicit JsonBody(ByteView body) : body_(body), repaired_(without_half_pairs(body)) {}

  /// Checks the value at the front of `text`, which is a part of the body.
  Checked check(ByteView text) const {
    json::parse_options options;
    options.max_depth = kJsonDepthMax;
    options.allow_invalid_utf8 = true;
    json::basic_parser<JsonChecker> parser(options);
    const char* const first = repaired_ ? repaired_->data() + (text.data() - body_.data()) : text.data();
    Checked out;
    out.size = parser.write_some(false, first, text.size(), out.failed);
    return out;
  }

  bool is_value(ByteView text) const {
    const Checked checked = check(text);
    return !checked.failed && checked.size == text.size();
  }

  std::unexpected<Error> fault_of(ByteView text) const {
    const auto [size, failed] = check(text);
    const ByteView before(body_.data(), text.data() + size);
    return fail(errors::malformed, fmt::format("line {}, column {} is no JSON: {}", count_newlines(before) + 1,
                                               before.size() - (before.rfind('\n') + 1) + 1,
                                               failed ? failed.message() : "text behind the value"));
  }

 private:
  const ByteView body_;
  const std::optional<std::string> repaired_;
};

/// Appends a valid value without the space between its parts; with `array`, one line for each of its elements.
void append_json_events(ByteView value, bool array, std::string& out) {
  const size_t begin = out.size();
  size_t depth = 0;
  for (size_t i = 0; i < value.size(); ++i) {
    const char c = value[i];
    if (c == '"') {
      const size_t first = i;
      for (++i; value[i] != '"'; ++i) i += value[i] == '\\' ? 1 : 0;
      out.append(value.substr(first, i + 1 - first));
      continue;
    }
    if (c == ']' || c == '}') --depth;
    if (!kJsonSpace.contains(c) && (!array || depth > 0)) out.push_back(array && depth == 1 && c == ',' ? '\n' : c);
    if (c == '[' || c == '{') ++depth;
  }
  if (out.size() > begin) out.push_back('\n');
}

/// Divides the invalid array or object at the front of `text` into events and bad records, and returns its size.
Result<size_t> salvage_json(const JsonBody& body, ByteView text, std::string& out, BadRecords& bad) {
  const auto take = [&](ByteView record) {
    if (!body.is_value(record)) return set_aside(record, &bad, [&] { return body.fault_of(record); }).has_value();
    append_json_events(record, false, out);
    return true;
  };
  const bool array = text.starts_with('[');
  const auto size = for_each_json_part(text, [&](ByteView part) { return !array || (!part.empty() && take(part)); });
  if (!size || (!array && !take(text.substr(0, *size)))) return body.fault_of(text);
  return *size;
}

Result<Slice> json_events(ByteView body, BadRecords* bad) {
  const JsonBody values(body);
  std::string out;
  out.reserve(body.size() + 1);
  for (size_t at = body.find_first_not_of(kJsonSpace); at != ByteView::npos;
       at = body.find_first_not_of(kJsonSpace, at)) {
    const ByteView text = body.substr(at);
    auto [size, failed] = values.check(text);
    if (failed && !bad) return values.fault_of(text);
    if (failed) {
      PH_ASSIGN(size, salvage_json(values, text, out, *bad));
    } else {
      append_json_events(text.substr(0, size), text.starts_with('['), out);
    }
    at += size;
  }
  return Slice(std::move(out));
}

Result<Slice> rewritten_lines(ByteView body, bool ndjson, BadRecords* bad) {
  const JsonBody values(ndjson ? body : ByteView());
  std::string out;
  out.reserve(body.size() + 1);
  const char line_end = body.contains('\n') ? '\n' : '\r';  // as decode_text() decides
  for (size_t at = 0; at < body.size();) {
    ByteView line = body.substr(at, body.find(line_end, at) - at);
    at += line.size() + 1;
    if (line.ends_with('\r')) line.remove_suffix(1);
    if (ndjson && line.find_first_not_of(kJsonSpace) == ByteView::npos) continue;
    if (ndjson && !values.is_value(line)) {
      PH_TRY(set_aside(line, bad, [&] { return values.fault_of(line); }));
      continue;
    }
    out.append(line).push_back('\n');
  }
  return Slice(std::move(out));
}

Result<Slice> without_long_lines(Slice all, size_t line_max, BadRecords* bad) {
  const ByteView lines = all.view();
  std::string out;
  size_t copied = 0;
  for (size_t at = 0; lines.size() - at > line_max + 1;) {
    size_t size = lines.substr(at, line_max + 1).rfind('\n');
    if (size == ByteView::npos) {
      size = lines.find('\n', at) - at;
      const auto fault = [&] { return long_event(count_newlines(lines.substr(0, at)) + 1, line_max); };
      PH_TRY(set_aside(lines.substr(at, size), bad, fault));
      out.append(lines.substr(copied, at - copied));
      copied = at + size + 1;
    }
    at += size + 1;
  }
  if (copied == 0) return all;
  return Slice(std::move(out.append(lines.substr(copied))));
}

}  // namespace

std::unexpected<Error> long_event(uint64_t number, size_t line_max) {
  return fail(errors::too_large,
              fmt::format("event {} is longer than input.line_max, which is {} bytes", number, line_max));
}

BodyFormat body_format(ByteView content_type) {
  const std::string type = ascii_lower(without_blanks(content_type.substr(0, content_type.find(';'))));
  if (type == "application/json" || type.ends_with("+json")) return BodyFormat::json;
  return type.ends_with("ndjson") || type.ends_with("/jsonl") || type.ends_with("jsonlines") ? BodyFormat::ndjson
                                                                                             : BodyFormat::lines;
}

Result<Slice> body_lines(Slice body, BodyFormat format, size_t line_max, BadRecords* bad) {
  if (has_utf16_mark(body.view())) {
    auto text = decode_text(std::string(body.view()));
    if (!text) return fail(errors::malformed, text.error().detail);
    body = Slice(std::move(*text));
  } else if (body.view().starts_with("\xEF\xBB\xBF")) {
    body = body.sub(3);
  }
  const ByteView text = body.view();
  if (format == BodyFormat::json) {
    PH_ASSIGN(body, json_events(text, bad));
  } else if (format == BodyFormat::ndjson || !text.ends_with('\n') || text.contains('\r')) {
    PH_ASSIGN(body, rewritten_lines(text, format == BodyFormat::ndjson, bad));
  }
  return without_long_lines(std::move(body), line_max, bad);
}

}  // namespace ph::intake

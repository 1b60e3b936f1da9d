#include "core/intake/body_lines.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json/basic_parser_impl.hpp>

#include "base/ascii.h"
#include "base/saved_text.h"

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

/// Returns the length of the JSON value at the front of `text`, which is a part of `body`, with the space behind it.
Result<size_t> json_value_size(ByteView text, ByteView body, bool alone) {
  json::parse_options options;
  options.max_depth = kJsonDepthMax;
  json::basic_parser<JsonChecker> parser(options);
  error_code failed;
  const size_t size = parser.write_some(false, text.data(), text.size(), failed);
  if (!failed && (!alone || size == text.size())) return size;
  const ByteView before(body.data(), text.data() + size);
  return fail(errors::malformed, fmt::format("line {}, column {} is no JSON: {}", count_newlines(before) + 1,
                                             before.size() - (before.rfind('\n') + 1) + 1,
                                             failed ? failed.message() : "text behind the value"));
}

/// Appends a valid value without the space between its parts, and an array as one line for each element.
void append_json_events(ByteView value, std::string& out) {
  const bool array = value.starts_with('[');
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

Result<Slice> json_events(ByteView body) {
  std::string out;
  for (size_t at = body.find_first_not_of(kJsonSpace); at != ByteView::npos;
       at = body.find_first_not_of(kJsonSpace, at)) {
    PH_ASSIGN(const size_t size, json_value_size(body.substr(at), body, false));
    append_json_events(body.substr(at, size), out);
    at += size;
  }
  return Slice(std::move(out));
}

Result<Slice> rewritten_lines(ByteView body, bool ndjson) {
  std::string out;
  out.reserve(body.size() + 1);
  const char line_end = body.contains('\n') ? '\n' : '\r';  // as decode_text() decides
  for (size_t at = 0; at < body.size();) {
    ByteView line = body.substr(at, body.find(line_end, at) - at);
    at += line.size() + 1;
    if (line.ends_with('\r')) line.remove_suffix(1);
    if (ndjson && line.find_first_not_of(kJsonSpace) == ByteView::npos) continue;
    if (ndjson) PH_TRY(json_value_size(line, body, true));
    out.append(line).push_back('\n');
  }
  return Slice(std::move(out));
}

Result<> check_line_sizes(ByteView lines, size_t line_max) {
  for (size_t at = 0; lines.size() - at > line_max + 1;) {
    const size_t end = lines.substr(at, line_max + 1).rfind('\n');
    if (end == ByteView::npos)
      return fail(errors::too_large, fmt::format("event {} is longer than input.line_max, which is {} bytes",
                                                 count_newlines(lines.substr(0, at)) + 1, line_max));
    at += end + 1;
  }
  return {};
}

}  // namespace

BodyFormat body_format(ByteView content_type) {
  const std::string type = ascii_lower(without_blanks(content_type.substr(0, content_type.find(';'))));
  if (type == "application/json" || type.ends_with("+json")) return BodyFormat::json;
  return type.ends_with("ndjson") || type.ends_with("/jsonl") || type.ends_with("jsonlines") ? BodyFormat::ndjson
                                                                                             : BodyFormat::lines;
}

Result<Slice> body_lines(Slice body, BodyFormat format, size_t line_max) {
  if (has_utf16_mark(body.view())) {
    auto text = decode_text(std::string(body.view()));
    if (!text) return fail(errors::malformed, text.error().detail);
    body = Slice(std::move(*text));
  } else if (body.view().starts_with("\xEF\xBB\xBF")) {
    body = body.sub(3);
  }
  const ByteView text = body.view();
  if (format == BodyFormat::json) {
    PH_ASSIGN(body, json_events(text));
  } else if (format == BodyFormat::ndjson || !text.ends_with('\n') || text.contains('\r')) {
    PH_ASSIGN(body, rewritten_lines(text, format == BodyFormat::ndjson));
  }
  PH_TRY(check_line_sizes(body.view(), line_max));
  return body;
}

}  // namespace ph::intake

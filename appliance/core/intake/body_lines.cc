#include "core/intake/body_lines.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json/basic_parser_impl.hpp>

#include "base/ascii.h"
#include "base/saved_text.h"
#include "core/filter/journal_entry.h"
#include "core/intake/json_parts.h"
#include "core/intake/line_parts.h"
#include "core/intake/record_filters.h"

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

/// Gets a valid value. With `array`, each of its elements is an event.
using TakeJson = std::function<void(ByteView value, bool array)>;

/// Divides a body into valid values and bad records. A record that was cut has no end of its own, so it lasts until a
/// line begins with a brace, or an object begins as the cut one or the last valid one does.
class JsonRecords {
 public:
  JsonRecords(ByteView body, BadRecords& bad, const TakeJson& take)
      : values_(body), rest_(body), bad_(bad), take_(take) {}

  Result<> read() {
    while (skip(kJsonSpace)) {
      if (!opens(rest_) && rest_.size() <= scalars_end_ && !check_scalars()) {
        PH_TRY(set_aside_until(rest_.find('\n')));
      } else if (const auto [size, failed] = values_.check(rest_); !failed) {
        take(size, rest_.starts_with('['));
      } else {
        PH_TRY(rest_.starts_with('[') ? read_elements() : skip_bad_record());
      }
    }
    return {};
  }

 private:
  /// Each cut record can cost a search of the whole body. Beyond this sum, the rest of the body is one bad record.
  static constexpr size_t kSearchedMax = 256UL << 20;

  static bool opens(ByteView text) { return text.starts_with('{') || text.starts_with('['); }

  /// Returns the brace and the first name of an object; empty for other text.
  static ByteView opening_of(ByteView text) {
    constexpr size_t kOpeningMax = 128;
    text = text.substr(0, kOpeningMax);
    const size_t name = text.starts_with('{') ? text.find_first_not_of(kJsonSpace, 1) : ByteView::npos;
    const auto size = name == ByteView::npos ? std::nullopt : json_string_size(text.substr(name));
    return size ? text.substr(0, name + *size) : ByteView();
  }

  /// Returns false at the end of the body.
  bool skip(ByteView characters) {
    rest_.remove_prefix(std::min(rest_.find_first_not_of(characters), rest_.size()));
    return !rest_.empty();
  }

  void take(size_t size, bool array) {
    last_valid_ = rest_.substr(0, size);
    take_(last_valid_, array);
    rest_.remove_prefix(size);
  }

  void set_aside(size_t size) {
    const ByteView record = rest_.substr(0, size);
    bad_.add(record.substr(0, record.find_last_not_of(" \t\r\n,") + 1), [&] { return values_.fault_of(record); });
    rest_.remove_prefix(record.size());
  }

  /// Returns true if the scalars at the front are valid up to the end of their line, or up to a bracket. Otherwise
  /// `"password": "x"` would become a value and a bad record, and no mask would find the secret in either.
  bool check_scalars() {
    ByteView text = rest_;
    for (bool same_line = true; same_line && !text.empty() && !opens(text);) {
      const auto [size, failed] = values_.check(text);
      if (failed) return false;
      const size_t next = std::min(text.find_first_not_of(kJsonSpace, size), text.size());
      same_line = !text.substr(0, next).contains('\n');
      text.remove_prefix(next);
    }
    scalars_end_ = text.size();
    return true;
  }

  /// Reads an invalid array, which may lack its closing bracket.
  Result<> read_elements() {
    rest_.remove_prefix(1);
    while (skip(" \t\r\n,") && !rest_.starts_with(']')) {
      const auto [size, failed] = values_.check(rest_);
      const size_t next = rest_.find_first_not_of(kJsonSpace, size);
      const bool ends = opens(rest_) || (next != ByteView::npos && (rest_[next] == ',' || rest_[next] == ']'));
      if (!failed && ends) {
        take(size, false);
      } else if (opens(rest_)) {
        PH_TRY(skip_bad_record());
      } else {
        PH_TRY(set_aside_until(scalar_size()));
      }
    }
    if (!rest_.empty()) rest_.remove_prefix(1);
    return {};
  }

  /// Returns the size of an invalid element without brackets of its own.
  size_t scalar_size() const {
    size_t at = 0;
    while ((at = rest_.find_first_of("\",]\n", at)) != ByteView::npos && rest_[at] == '"') {
      const auto size = json_string_size(rest_.substr(at));
      if (!size) return rest_.find('\n', at);
      at += *size;
    }
    return at;
  }

  /// Sets aside a record whose end is a guess. It may contain good ones, so it must not be acknowledged and then lost.
  Result<> set_aside_until(size_t size) {
    if (std::min(size, rest_.size()) > BadRecords::kRecordBytesMax) return values_.fault_of(rest_);
    set_aside(size);
    return {};
  }

  /// Sets aside the invalid object or array at the front.
  Result<> skip_bad_record() {
    if (searched_ >= kSearchedMax) return set_aside_until(rest_.size());
    const ByteView most = has_lines_ ? rest_.substr(0, rest_.find("\n{")) : rest_;
    const auto whole = for_each_json_part(most, [](ByteView) { return true; });
    searched_ += whole && !has_lines_ ? *whole : most.size();
    has_lines_ = most.size() < rest_.size();
    if (whole) {
      set_aside(*whole);
      return {};
    }
    size_t size = most.size();
    for (const ByteView opening : {opening_of(rest_), opening_of(last_valid_)})
      if (!has_lines_ && !opening.empty()) size = std::min(size, rest_.find(opening, 1));
    return set_aside_until(size);
  }

  const JsonBody values_;
  ByteView rest_;
  BadRecords& bad_;
  const TakeJson& take_;
  ByteView last_valid_;
  size_t scalars_end_ = SIZE_MAX;  // the size of `rest_` behind the scalars that are checked
  size_t searched_ = 0;
  bool has_lines_ = true;  // a further line may begin with a brace
};

Result<Slice> json_events(ByteView body, BadRecords& bad) {
  std::string out;
  out.reserve(body.size() + 1);
  const TakeJson take = [&out](ByteView value, bool array) { append_json_events(value, array, out); };
  PH_TRY(JsonRecords(body, bad, take).read());
  return Slice(std::move(out));
}

Slice rewritten_lines(ByteView body, bool ndjson, BadRecords& bad) {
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
      bad.add(line, [&] { return values.fault_of(line); });
      continue;
    }
    out.append(line).push_back('\n');
  }
  return Slice(std::move(out));
}

Slice without_long_lines(Slice all, size_t line_max, BadRecords& bad) {
  const ByteView lines = all.view();
  std::string out;
  size_t copied = 0;
  for (size_t at = 0; lines.size() - at > line_max + 1;) {
    size_t size = lines.substr(at, line_max + 1).rfind('\n');
    if (size == ByteView::npos) {
      size = lines.find('\n', at) - at;
      const auto fault = [&] { return long_event(count_newlines(lines.substr(0, at)) + 1, line_max); };
      bad.add(lines.substr(at, size), fault);
      out.append(lines.substr(copied, at - copied));
      copied = at + size + 1;
    }
    at += size + 1;
  }
  if (copied == 0) return all;
  return Slice(std::move(out.append(lines.substr(copied))));
}

/// A form has one original, so the arrays of a journal entry that was sent with spaces need a pass of their own.
filter::Filter::Outcome filter_json_record(const filter::Filter& filter, filter::LineForm& form) {
  if (form.line.size() == form.original.size()) return filter.apply(form.original);
  filter::Filter::Outcome first = filter.apply(form);
  const ByteView line = first.masked ? *first.masked : form.line;
  if (first.dropped_by || !filter::journal_form(line)) return first;
  filter::Filter::Outcome second = filter.apply(line);
  second.overrun = second.overrun || first.overrun;
  return second.masked || second.dropped_by ? second : first;
}

Result<Slice> without_byte_order_mark(Slice body) {
  if (!has_utf16_mark(body.view())) return body.sub(body.size() - without_utf8_mark(body.view()).size());
  auto text = decode_text(std::string(body.view()));
  if (!text) return fail(errors::malformed, text.error().detail);
  return Slice(std::move(*text));
}

}  // namespace

/// In the alphabets up to U+08FF, one byte of each unit is below the tab, and UTF-8 text has no such bytes. A third of
/// the units is enough, because UTF-32 has them in every second one. A run of zeros, as in a damaged log, has none.
bool is_wide_without_mark(ByteView body) {
  if (has_utf16_mark(body) || !body.contains('\0')) return false;
  size_t wide = 0;
  for (size_t at = 0; at + 1 < body.size(); at += 2) {
    const auto one = static_cast<uint8_t>(body[at]), other = static_cast<uint8_t>(body[at + 1]);
    wide += std::min(one, other) < '\t' && std::max(one, other) > 0;
  }
  return wide > 1 && 3 * wide >= body.size() / 2;
}

Result<Lines> filtered_json_lines(Slice body, size_t line_max, const filter::Filter& filter, BadRecords& bad,
                                  size_t bytes_max) {
  PH_ASSIGN(body, without_byte_order_mark(std::move(body)));
  LinesBuilder lines;
  filter::LineForm form;
  uint64_t events = 0;
  const auto take_event = [&](ByteView record) {
    if (lines.memory() > bytes_max) return true;
    ++events;
    describe_json_record(form, record);
    if (form.line.size() > line_max) {
      bad.add(record, [&] { return long_event(events, line_max); });
      return true;
    }
    filter::Filter::Outcome outcome = filter_json_record(filter, form);
    lines.add(filter::Filter::LineCounts{outcome.dropped_by ? 1U : 0U, outcome.overrun ? 1U : 0U});
    if (!outcome.dropped_by) lines.add((outcome.masked ? *outcome.masked : form.line).append("\n"), {});
    return true;
  };
  const TakeJson take = [&](ByteView value, bool array) {
    const bool whole =
        array ? for_each_json_part(value, take_event).has_value() : take_event(without_json_space(value));
    PH_ASSERT(whole, "a valid array has an end");
  };
  PH_TRY(JsonRecords(body.view(), bad, take).read());
  if (lines.memory() > bytes_max) return too_many_line_bytes(bytes_max);
  return lines.take({});
}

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

Result<Slice> body_lines(Slice body, BodyFormat format, size_t line_max, BadRecords& bad) {
  PH_ASSIGN(body, without_byte_order_mark(std::move(body)));
  const ByteView text = body.view();
  if (format == BodyFormat::json) {
    PH_ASSIGN(body, json_events(text, bad));
  } else if (format == BodyFormat::ndjson || !text.ends_with('\n') || text.contains('\r')) {
    body = rewritten_lines(text, format == BodyFormat::ndjson, bad);
  }
  return without_long_lines(std::move(body), line_max, bad);
}

}  // namespace ph::intake

#include "core/settings/key.h"

#include <algorithm>
#include <array>

#include <fmt/format.h>
#include "base/ascii.h"
#include "core/settings/suggest.h"

namespace ph::settings {
namespace {

const TableInfo* table_of(std::string_view path) {
  for (const TableInfo& t : schema())
    if (t.path == path) return &t;
  return nullptr;
}

std::string code(std::string_view name) {
  return "`" + std::string(name) + "`";
}

/// Returns the headers of all tables that have the key, except for `but`: "[agent] or [receiver]".
std::string homes_of(std::string_view key, std::string_view but) {
  std::string out;
  for (const TableInfo& t : schema()) {
    // The key may also be the name of an inner table.
    if (t.path != but && t.path.ends_with("." + std::string(key))) out += (out.empty() ? "" : " or ") + t.header();
    for (const KeyInfo& k : t.keys)
      if ((k.name == key || k.old.name == key) && t.path != but) out += (out.empty() ? "" : " or ") + t.header();
  }
  return out;
}

bool is_digits(std::string_view text) {
  return !text.empty() && std::ranges::all_of(text, [](char c) { return c >= '0' && c <= '9'; });
}

/// Suggests true or false for values like "yes" or 1.
std::string boolean_hint(const Value& value) {
  static constexpr std::array<std::string_view, 4> kYes = {"true", "yes", "on", "1"}, kNo = {"false", "no", "off", "0"};
  const std::string text = value.is(Value::Kind::integer) ? std::to_string(value.integer) : ascii_lower(value.text);
  if (std::ranges::find(kYes, text) != kYes.end()) return "write true, without quotes";
  if (std::ranges::find(kNo, text) != kNo.end()) return "write false, without quotes";
  return {};
}

std::string shortened(std::string_view text) {
  constexpr size_t kMax = 80;
  return text.size() <= kMax ? std::string(text) : std::string(text.substr(0, kMax)) + "...";
}

}  // namespace

bool Field::expect(const Value& value, Value::Kind kind, std::string_view wanted) const {
  if (value.is(kind)) return true;
  if (value.is(Value::Kind::broken)) return false;
  std::string hint;
  if (value.is(Value::Kind::string) && kind == Value::Kind::integer && is_digits(value.text))
    hint = "write " + shortened(value.text) + " without quotes";
  if (kind == Value::Kind::boolean) hint = boolean_hint(value);
  if (value.is(Value::Kind::string) && kind == Value::Kind::array)
    hint = "write [" + in_quotes(shortened(value.text)) + "]";
  if (value.is(Value::Kind::array) && kind == Value::Kind::string) hint = "write it without brackets";
  error(value.place, name() + " must be " + std::string(wanted) + ", not " + std::string(kind_name(value.kind)), hint);
  return false;
}

std::string in_quotes(std::string_view text) {
  std::string out = "\"";
  for (unsigned char c : text) {
    if (c == '"' || c == '\\') {
      out += '\\';
      out += static_cast<char>(c);
    } else if (c < ' ' || c == 0x7F) {
      out += fmt::format("\\u{:04x}", c);
    } else {
      out += static_cast<char>(c);
    }
  }
  return out + '"';
}

std::string quoted_list(const std::vector<std::string>& list) {
  std::string out = "[";
  for (const std::string& s : list) out += (out.size() > 1 ? ", " : "") + in_quotes(s);
  return out + "]";
}

std::optional<uint64_t> read_integer(const Value& value, const Field& field, uint64_t min, uint64_t max) {
  if (!field.expect(value, Value::Kind::integer, "an integer")) return std::nullopt;
  if (value.integer >= 0 && static_cast<uint64_t>(value.integer) >= min && static_cast<uint64_t>(value.integer) <= max)
    return static_cast<uint64_t>(value.integer);
  field.error(value.place, field.name() + " is " + std::to_string(value.integer) + ", outside of " +
                               std::to_string(min) + " .. " + std::to_string(max));
  return std::nullopt;
}

namespace {

/// Reads a size, duration or rate from a string. Numbers without a unit have their own message.
template <class T>
std::optional<T> read_unit(const Value& value, const Field& field, Unit<T> (*parse)(std::string_view),
                           std::string_view what, std::string_view units) {
  if (value.is(Value::Kind::integer) || value.is(Value::Kind::floating)) {
    const std::string unit(units.substr(0, units.find(' ')));
    std::string example =
        (value.is(Value::Kind::integer) && value.integer >= 0 ? std::to_string(value.integer) : "10") + unit;
    // A number this large was probably meant in bytes.
    if (value.is(Value::Kind::integer) && value.integer >= 1024 && unit.starts_with("MiB"))
      example = format_size(Bytes{static_cast<uint64_t>(value.integer)}) + unit.substr(3);
    field.error(value.place, field.name() + " is " + std::string(what) + " and needs a unit",
                "write \"" + example + "\" (" + std::string(units) + ")");
    return std::nullopt;
  }
  if (!field.expect(value, Value::Kind::string, std::string(what) + " in quotes, with a unit")) return std::nullopt;
  auto parsed = parse(value.text);
  if (parsed) return *parsed;
  field.error(value.place, field.name() + ": " + parsed.error());
  return std::nullopt;
}

template <class T>
std::optional<T> in_range(std::optional<T> got, const Value& value, const Field& field, T min, T max,
                          std::string (*show)(T)) {
  if (!got || (*got >= min && *got <= max)) return got;
  field.error(value.place,
              field.name() + " is " + shortened(value.text) + ", outside of " + show(min) + " .. " + show(max));
  return std::nullopt;
}

}  // namespace

std::optional<Bytes> read_size(const Value& value, const Field& field, Bytes min, Bytes max) {
  return in_range(read_unit(value, field, parse_size, "a size", "MiB or kB, MB, GB, KiB, GiB"), value, field, min, max,
                  format_size);
}

std::optional<Bytes> read_rate(const Value& value, const Field& field) {
  return read_unit(value, field, parse_rate, "a rate", "MiB/s or kB/s, MB/s, KiB/s, GiB/s");
}

std::optional<Duration> read_duration(const Value& value, const Field& field, Duration min, Duration max) {
  return in_range(read_unit(value, field, parse_duration, "a duration", "s or ms, m, h, d"), value, field, min, max,
                  format_duration);
}

std::optional<std::vector<std::string>> read_list(const Value& value, const Field& field) {
  if (!field.expect(value, Value::Kind::array, "an array of strings")) return std::nullopt;
  std::vector<std::string> out;
  for (const Value& item : value.items) {
    if (!field.expect(item, Value::Kind::string, "an array of strings only")) return std::nullopt;
    out.push_back(item.text);
  }
  return out;
}

void read_secret(const Value& value, const Field& field, Secret& into) {
  const Entry* file = value.is(Value::Kind::table) && value.entries.size() == 1 ? value.find("file") : nullptr;
  if (file && file->value.is(Value::Kind::string) && !file->value.text.empty())
    into.file = file->value.text;
  else if (value.is(Value::Kind::string) && !value.text.empty())
    into.text = value.text;
  else if (!value.is(Value::Kind::broken))
    field.error(value.place, field.name() + " must be a string that is not empty, or { file = \"path\" }");
}

std::string write_secret(const Secret& from) {
  if (!from.file.empty()) return "{ file = " + in_quotes(from.file) + " }";
  return from.text.empty() ? std::string() : in_quotes("(secret)");
}

std::optional<size_t> read_choice(const Value& value, const Field& field, const std::vector<std::string_view>& names) {
  if (!field.expect(value, Value::Kind::string, choices_text(names))) return std::nullopt;
  for (size_t i = 0; i < names.size(); ++i)
    if (names[i] == value.text) return i;
  const std::string_view near = nearest(value.text, names);
  field.error(value.place, field.name() + " is " + in_quotes(shortened(value.text)) + ", not " + choices_text(names),
              near.empty() ? "" : "did you mean " + in_quotes(near) + "?");
  return std::nullopt;
}

std::string choices_text(const std::vector<std::string_view>& names) {
  std::string out;
  for (size_t i = 0; i < names.size(); ++i)
    out += (i == 0 ? "" : i + 1 == names.size() ? " or " : ", ") + in_quotes(names[i]);
  return out;
}

void report_unknown(std::string_view table, const Entry& entry, Diagnostics& out) {
  if (out.full()) return out.error(entry.place, {});  // it is only counted, and suggestions take time
  const TableInfo* own = table_of(table);
  const std::string where = own ? own->header() : "the file's top level";
  const std::string message = "unknown key " + code(shortened(entry.key)) + " in " + where;
  if (std::string homes = homes_of(entry.key, table); !homes.empty()) {
    out.error(entry.place, code(entry.key) + " does not belong in " + where, "it belongs in " + homes);
    return;
  }
  std::vector<std::string_view> here, everywhere;
  if (own)
    for (const KeyInfo& k : own->keys) here.push_back(k.name);
  if (own) here.insert(here.end(), own->inner.begin(), own->inner.end());
  for (const TableInfo& t : schema()) {
    if (!own && t.path.find('.') == t.path.npos) here.push_back(t.path);
    for (const KeyInfo& k : t.keys) everywhere.push_back(k.name);
  }
  if (std::string_view near = nearest(entry.key, here); !near.empty()) {
    out.error(entry.place, message, "did you mean " + code(near) + "?");
    return;
  }
  if (std::string_view near = nearest(entry.key, everywhere); !near.empty()) {
    out.error(entry.place, message, "did you mean " + code(near) + ", which belongs in " + homes_of(near, table) + "?");
    return;
  }
  std::string all;
  for (std::string_view k : here) all += (all.empty() ? "" : ", ") + std::string(k);
  out.error(entry.place, message, "known there: " + all);
}

void report_missing(std::string_view table, std::string_view key, Place place, Diagnostics& out) {
  const TableInfo* own = table_of(table);
  out.error(place, (own ? own->header() : std::string(table)) + " needs " + code(key));
}

}  // namespace ph::settings

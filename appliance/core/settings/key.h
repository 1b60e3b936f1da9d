// Key and Table: how a TOML table becomes a row of Settings. A Table is a list of keys with type, range, default and
// description, a reader and a writer. The reader, the suggestions and the reference file use the same list (schema.cc),
// so they cannot differ.
#pragma once

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/result.h"
#include "core/settings/diagnostic.h"
#include "core/settings/document.h"
#include "core/settings/schema.h"
#include "core/settings/units.h"

namespace ph::settings {

/// Context of the value being read, for diagnostics. `key` is the full name, like "upstream.window_max".
struct Field {
  std::string_view table;
  std::string_view key;
  Diagnostics& out;

  void error(Place place, std::string message, std::string hint = {}) const {
    out.error(place, std::move(message), std::move(hint));
  }
  std::string name() const { return "`" + std::string(key) + "`"; }
  /// Returns false and reports an error if the value has another kind. An unreadable value has been reported before.
  bool expect(const Value& value, Value::Kind kind, std::string_view wanted) const;
};

std::string in_quotes(std::string_view text);  // as a TOML string

template <class Row>
struct Key {
  std::string_view name;
  std::string type;
  std::string range;
  std::string_view doc;
  std::function<void(Row&, const Value&, const Field&)> read;
  std::function<std::string(const Row&)> show;  // returns the value as TOML; empty if there is none
  std::string example;                          // for the reference, if there is no default
  bool required = false;
  OldName old = {};
  std::function<void(Row&, const Row&)> keep{};  // set if a change needs a restart: copies the value that is in use

  bool live() const { return !keep; }
  /// Excepts the key from reloads: the node has to be restarted to use another value of `member`.
  template <class Member>
  Key needs_restart(Member Row::* member) && {
    keep = [member](Row& row, const Row& running) { row.*member = running.*member; };
    return std::move(*this);
  }
  /// Hides the value in the output of a running node.
  Key secret() && {
    show = [inner = std::move(show)](const Row& row) {
      return inner && inner(row).empty() ? std::string() : in_quotes("(secret)");
    };
    return std::move(*this);
  }
  Key needed() && {
    required = true;
    return std::move(*this);
  }
  Key like(std::string text) && {
    example = std::move(text);
    return std::move(*this);
  }
  /// Keeps the previous name of the key valid, with a warning. `values` are pairs of an old and a new value.
  Key formerly(std::string_view name_before,
               std::vector<std::pair<std::string_view, std::string_view>> values = {}) && {
    old = {name_before, std::move(values)};
    return std::move(*this);
  }
};

constexpr Bytes kTiB{1ull << 40};
constexpr Duration kDay = std::chrono::hours(24);

std::string quoted_list(const std::vector<std::string>& list);

std::optional<uint64_t> read_integer(const Value& value, const Field& field, uint64_t min, uint64_t max);
std::optional<Bytes> read_size(const Value& value, const Field& field, Bytes min, Bytes max);
std::optional<Bytes> read_rate(const Value& value, const Field& field);
std::optional<Duration> read_duration(const Value& value, const Field& field, Duration min, Duration max);
std::optional<std::vector<std::string>> read_list(const Value& value, const Field& field);
void read_secret(const Value& value, const Field& field, Secret& into);
/// Returns the secret as TOML, with the path of its file but not its text.
std::string write_secret(const Secret& from);
/// Returns the index of the chosen name.
std::optional<size_t> read_choice(const Value& value, const Field& field, const std::vector<std::string_view>& names);
std::string choices_text(const std::vector<std::string_view>& names);

/// Returns a `show` function for a text.
template <class Row>
auto shown(std::string Row::* member) {
  return [member](const Row& row) { return (row.*member).empty() ? std::string() : in_quotes(row.*member); };
}

template <class Row>
Key<Row> text(std::string_view name, std::string Row::* member, std::string_view doc) {
  return {name,
          "string",
          "",
          doc,
          [member](Row& row, const Value& v, const Field& f) {
            if (f.expect(v, Value::Kind::string, "a string")) row.*member = v.text;
          },
          shown(member),
          "",
          false};
}

template <class Row>
Key<Row> texts(std::string_view name, std::vector<std::string> Row::* member, std::string_view doc) {
  return {name,
          "array of strings",
          "",
          doc,
          [member](Row& row, const Value& v, const Field& f) {
            if (auto list = read_list(v, f)) row.*member = std::move(*list);
          },
          [member](const Row& row) { return (row.*member).empty() ? std::string() : quoted_list(row.*member); },
          "",
          false};
}

/// A text, or { file = "path" } for the file that contains it.
template <class Row>
Key<Row> secret(std::string_view name, Secret Row::* member, std::string_view doc) {
  return {name,
          "string or table",
          "",
          doc,
          [member](Row& row, const Value& v, const Field& f) { read_secret(v, f, row.*member); },
          [member](const Row& row) { return write_secret(row.*member); },
          "",
          false};
}

/// Makes a key of a part of `Row` a key of its table. `Member` is Part or Indirect<Part>.
template <class Row, class Member, class Part>
Key<Row> part(Member Row::* member, Key<Part> key) {
  const auto part_of = [member](auto& row) -> auto& {
    if constexpr (std::is_same_v<Member, Part>)
      return row.*member;
    else
      return *(row.*member);
  };
  PH_ASSERT(!key.keep, "a key of a part is live");
  return {key.name,
          std::move(key.type),
          std::move(key.range),
          key.doc,
          [part_of, read = std::move(key.read)](Row& row, const Value& v, const Field& f) { read(part_of(row), v, f); },
          [part_of, show = std::move(key.show)](const Row& row) { return show(part_of(row)); },
          std::move(key.example),
          key.required,
          std::move(key.old)};
}

/// `Member` is bool or optional<bool>.
template <class Row, class Member>
Key<Row> flag(std::string_view name, Member Row::* member, std::string_view doc) {
  return {name,
          "boolean",
          "",
          doc,
          [member](Row& row, const Value& v, const Field& f) {
            if (f.expect(v, Value::Kind::boolean, "true or false")) row.*member = v.boolean;
          },
          [member](const Row& row) {
            const std::optional<bool> value = row.*member;
            return value ? (*value ? "true" : "false") : std::string();
          },
          "",
          false};
}

/// `Member` is uint32_t or optional<uint32_t>.
template <class Row, class Member>
Key<Row> integer(std::string_view name, Member Row::* member, uint32_t min, uint32_t max, std::string_view doc) {
  return {name,
          "integer",
          std::to_string(min) + " .. " + std::to_string(max),
          doc,
          [=](Row& row, const Value& v, const Field& f) {
            if (auto n = read_integer(v, f, min, max)) row.*member = static_cast<uint32_t>(*n);
          },
          [member](const Row& row) {
            const std::optional<uint32_t> value = row.*member;
            return value ? std::to_string(*value) : std::string();
          },
          "",
          false};
}

/// `Member` is Bytes or optional<Bytes>.
template <class Row, class Member>
Key<Row> size(std::string_view name, Member Row::* member, Bytes min, Bytes max, std::string_view doc) {
  return {name,
          "size",
          format_size(min) + " .. " + format_size(max),
          doc,
          [=](Row& row, const Value& v, const Field& f) {
            if (auto n = read_size(v, f, min, max)) row.*member = *n;
          },
          [member](const Row& row) {
            const std::optional<Bytes> value = row.*member;
            return value ? in_quotes(format_size(*value)) : std::string();
          },
          "",
          false};
}

/// `Member` is Duration or optional<Duration>.
template <class Row, class Member>
Key<Row> duration(std::string_view name, Member Row::* member, Duration min, Duration max, std::string_view doc) {
  return {name,
          "duration",
          format_duration(min) + " .. " + format_duration(max),
          doc,
          [=](Row& row, const Value& v, const Field& f) {
            if (auto d = read_duration(v, f, min, max)) row.*member = *d;
          },
          [member](const Row& row) {
            const std::optional<Duration> value = row.*member;
            return value ? in_quotes(format_duration(*value)) : std::string();
          },
          "",
          false};
}

/// Bytes per second.
template <class Row>
Key<Row> byte_rate(std::string_view name, std::optional<Bytes> Row::* member, std::string_view doc) {
  return {name,
          "rate",
          "",
          doc,
          [member](Row& row, const Value& v, const Field& f) {
            if (auto rate = read_rate(v, f)) row.*member = *rate;
          },
          [member](const Row& row) {
            const std::optional<Bytes> value = row.*member;
            return value ? in_quotes(format_size(*value) + "/s") : std::string();
          },
          "\"8MiB/s\"",
          false};
}

/// `Member` is an enum or an optional one.
template <class Row, class Member, class Choice>
Key<Row> choice(std::string_view name, Member Row::* member, std::vector<std::pair<std::string_view, Choice>> choices,
                std::string_view doc) {
  std::vector<std::string_view> names;
  for (const auto& c : choices) names.push_back(c.first);
  return {name,
          "string",
          choices_text(names),
          doc,
          [=](Row& row, const Value& v, const Field& f) {
            if (auto i = read_choice(v, f, names)) row.*member = choices[*i].second;
          },
          [=](const Row& row) {
            const std::optional<Choice> value = row.*member;
            for (const auto& c : choices)
              if (value == c.second) return in_quotes(c.first);
            return std::string();
          },
          "",
          false};
}

/// Report a key that is unknown, or required and missing.
void report_unknown(std::string_view table, const Entry& entry, Diagnostics& out);
void report_missing(std::string_view table, std::string_view key, Place place, Diagnostics& out);

template <class Row>
class Table {
 public:
  Table(std::string_view path, bool array, std::string_view doc, std::vector<Key<Row>> keys,
        std::vector<std::string_view> inner = {})
      : path_(path), array_(array), doc_(doc), keys_(std::move(keys)), inner_(std::move(inner)) {}

  /// Reads a table. The caller reads the tables named in `inner`.
  void read(const Value& table, Row& row, Diagnostics& out) const {
    for (const Entry& e : table.entries) {
      const Key<Row>* key = find(e.key);
      if (!key) {
        if (std::find(inner_.begin(), inner_.end(), e.key) == inner_.end()) report_unknown(path_, e, out);
        continue;
      }
      const Field field{path_, key->name, out};
      key->read(row, e.value, field);
    }
    for (const Key<Row>& k : keys_)
      if (k.required && !table.find(k.name)) report_missing(path_, k.name, table.place, out);
  }

  /// Replaces the values of `row` that need a restart by those of the running node.
  void keep(Row& row, const Row& running) const {
    for (const Key<Row>& k : keys_)
      if (k.keep) k.keep(row, running);
  }

  /// Appends the table as TOML, with the values of `row`.
  void write(const Row& row, std::string& out) const {
    out += (out.empty() ? "" : "\n") + info().header() + "\n";
    for (const Key<Row>& k : keys_)
      if (const std::string value = k.show ? k.show(row) : std::string(); !value.empty())
        out += std::string(k.name) + " = " + value + "\n";
  }
  void write(const std::vector<Row>& rows, std::string& out) const {
    for (const Row& row : rows) write(row, out);
  }
  void write(const std::optional<Row>& row, std::string& out) const {
    if (row) write(*row, out);
  }

  TableInfo info() const {
    TableInfo out{path_, array_, doc_, inner_, {}};
    const Row defaults{};
    for (const Key<Row>& k : keys_)
      out.keys.push_back(
          {k.name, k.type, k.range, k.show ? k.show(defaults) : "", k.example, k.doc, k.required, k.old, k.live()});
    return out;
  }

 private:
  const Key<Row>* find(std::string_view name) const {
    for (const Key<Row>& k : keys_)
      if (k.name == name) return &k;
    return nullptr;
  }
  std::string_view path_;
  bool array_;
  std::string_view doc_;
  std::vector<Key<Row>> keys_;
  std::vector<std::string_view> inner_;
};

}  // namespace ph::settings

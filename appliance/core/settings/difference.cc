#include "core/settings/difference.h"

#include <algorithm>
#include <map>

#include "core/settings/diagnostic.h"
#include "core/settings/document.h"
#include "core/settings/schema.h"
#include "core/settings/tree.h"
#include "core/settings/units.h"

namespace ph::settings {
namespace {

/// Returns whether a reload applies every key of the table and of the tables in it.
bool all_live(std::string_view path) {
  const std::string inner = std::string(path) + ".";
  return std::ranges::all_of(schema(), [&](const TableInfo& table) {
    return (table.path != path && !table.path.starts_with(inner)) ||
           (table.live && std::ranges::all_of(table.keys, &KeyInfo::live));
  });
}

bool same(const Value& a, const Value& b) {
  if (a.kind != b.kind || a.text != b.text || a.integer != b.integer || a.floating != b.floating ||
      a.boolean != b.boolean)
    return false;
  if (!std::ranges::equal(a.items, b.items, same)) return false;
  if (a.entries.size() != b.entries.size()) return false;
  return std::ranges::all_of(a.entries, [&](const Entry& e) {
    const Entry* other = b.find(e.key);
    return other && same(e.value, other->value);
  });
}

bool is_rows(const Value& value) {
  return value.is(Value::Kind::array) && value.by_header;
}

std::string row_name(const std::string& path, const Value& row, size_t index) {
  const Entry* name = row.find("name");
  if (name && name->value.is(Value::Kind::string)) return path + " \"" + name->value.text + "\"";
  return "[[" + path + "]] " + std::to_string(index + 1);
}

/// Returns the default of a key; null if it has no fixed one.
const Value* default_of(const std::string& name) {
  static const std::map<std::string, Value> defaults = [] {
    std::map<std::string, Value> out;
    Diagnostics ignored;
    for (const TableInfo& table : schema())
      for (const KeyInfo& key : table.keys) {
        const Value text = read_document(key.fallback.empty() ? "" : "value = " + key.fallback, ignored);
        if (const Entry* e = text.find("value")) out.emplace(full_name(table.path, key.name), e->value);
      }
    return out;
  }();
  const auto found = defaults.find(name);
  return found == defaults.end() ? nullptr : &found->second;
}

/// Returns true if a node has the table even without a header in its configuration.
bool always_exists(const std::string& path) {
  static const std::string tables = write_settings(Settings{});
  return path == "route.spool" || tables.find("[" + path + "]\n") != tables.npos;
}

/// Writes a size, rate or duration in its shortest form, so that "1000kB" equals "1MB".
void shorten(const KeyInfo& key, std::string& text) {
  if (key.type == "duration") {
    if (const auto time = parse_duration(text)) text = format_duration(*time);
  } else if (key.type == "size" || key.type == "rate") {
    if (const auto size = key.type == "size" ? parse_size(text) : parse_rate(text)) text = format_size(*size);
  }
}

/// Removes what has no effect: keys with their default value, and empty tables that always exist.
void remove_defaults(Value& table, const std::string& path) {
  for (Entry& e : table.entries) {
    const std::string name = full_name(path, e.key);
    if (e.value.is(Value::Kind::table)) remove_defaults(e.value, name);
    if (is_rows(e.value))
      for (Value& row : e.value.items) remove_defaults(row, name);
    const KeyInfo* key = e.value.is(Value::Kind::string) ? find_key(name) : nullptr;
    if (key) shorten(*key, e.value.text);
  }
  std::erase_if(table.entries, [&](const Entry& e) {
    const std::string name = full_name(path, e.key);
    if (e.value.is(Value::Kind::table)) return e.value.entries.empty() && always_exists(name);
    const Value* fallback = default_of(name);
    return fallback && same(*fallback, e.value);
  });
}

class Differences {
 public:
  void tables(const std::string& path, const Value& before, const Value& after) {
    for (const Entry& e : before.entries) entry(path, e.key, &e.value, after.find(e.key));
    for (const Entry& e : after.entries)
      if (!before.find(e.key)) added_or_removed(full_name(path, e.key), e.value);
  }
  std::vector<std::string> take() { return std::move(out_); }

 private:
  void note(std::string name) {
    if (std::ranges::find(out_, name) == out_.end()) out_.push_back(std::move(name));
  }
  /// Names the keys of a table, because some may need a restart and others not.
  void added_or_removed(const std::string& name, const Value& value) {
    const TableInfo* table = value.is(Value::Kind::table) ? find_table(name) : nullptr;
    if (!table || !table->live || value.entries.empty()) return note(name);
    for (const Entry& e : value.entries) added_or_removed(name + "." + e.key, e.value);
  }
  void entry(const std::string& path, const std::string& key, const Value* before, const Entry* now) {
    const std::string name = full_name(path, key);
    if (!now) return added_or_removed(name, *before);
    const Value& after = now->value;
    if (is_rows(*before) && is_rows(after))
      rows(name, *before, after);
    else if (before->is(Value::Kind::table) && after.is(Value::Kind::table))
      tables(name, *before, after);
    else if (!same(*before, after))
      note(name);
  }
  void rows(const std::string& path, const Value& before, const Value& after) {
    const size_t count = std::max(before.items.size(), after.items.size());
    for (size_t i = 0; i < before.items.size(); ++i) {
      const std::string name = row_name(path, before.items[i], i);
      const Value* other = named(path, after, name, i);
      if (!other || !same(before.items[i], *other)) note(name);
    }
    for (size_t i = 0; i < after.items.size(); ++i)
      if (const std::string name = row_name(path, after.items[i], i); !named(path, before, name, i)) note(name);
    // Named rows in another order: the first match applies in some tables, so the order matters.
    for (size_t i = 0; i < count && before.items.size() == after.items.size(); ++i)
      if (row_name(path, before.items[i], i) != row_name(path, after.items[i], i)) return note(path + " (order)");
  }
  static const Value* named(const std::string& path, const Value& rows, const std::string& name, size_t likely) {
    if (likely < rows.items.size() && row_name(path, rows.items[likely], likely) == name) return &rows.items[likely];
    for (size_t i = 0; i < rows.items.size(); ++i)
      if (row_name(path, rows.items[i], i) == name) return &rows.items[i];
    return nullptr;
  }
  std::vector<std::string> out_;
};

}  // namespace

std::vector<std::string> differences(std::string_view before, std::string_view after) {
  Differences found;
  const auto read = [](std::string_view text) {
    Value root = read_tree(text);
    remove_defaults(root, {});
    return root;
  };
  found.tables({}, read(before), read(after));
  return found.take();
}

bool is_live(std::string_view key) {
  if (key.starts_with("[[")) key.remove_prefix(2);
  const std::string_view path = key.substr(0, key.find_first_of("] "));
  if (find_table(path)) return all_live(path);
  const KeyInfo* found = find_key(path);
  return found && found->live;
}

std::vector<std::string> restart_keys(std::string_view used, const Settings& fresh) {
  std::vector<std::string> out = differences(used, write_settings(fresh));
  std::erase_if(out, [](const std::string& key) { return is_live(key); });
  return out;
}

}  // namespace ph::settings

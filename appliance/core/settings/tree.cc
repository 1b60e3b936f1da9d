#include "core/settings/tree.h"

#include <algorithm>
#include <vector>

#include "base/join.h"
#include "core/settings/key.h"

namespace ph::settings {
namespace {

std::string inline_text(const Value& value);

std::string entry_text(const Entry& entry) {
  const bool bare =
      !entry.key.empty() && entry.key.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") == std::string::npos;
  return (bare ? entry.key : in_quotes(entry.key)) + " = " + inline_text(entry.value);
}

std::string inline_text(const Value& value) {
  std::vector<std::string> parts;
  switch (value.kind) {
    case Value::Kind::integer:
      return std::to_string(value.integer);
    case Value::Kind::floating:
      return std::to_string(value.floating);
    case Value::Kind::boolean:
      return value.boolean ? "true" : "false";
    case Value::Kind::array:
      for (const Value& item : value.items) parts.push_back(inline_text(item));
      return "[" + join_texts(parts) + "]";
    case Value::Kind::table:
      for (const Entry& e : value.entries) parts.push_back(entry_text(e));
      return "{ " + join_texts(parts) + " }";
    default:  // no key of the schema takes a time
      return in_quotes(value.text);
  }
}

/// Returns the place of an entry in its table: the keys, unknown names, then the inner tables.
std::pair<int, ptrdiff_t> rank_in_table(const std::string& path, const Entry& entry) {
  const std::string name = full_name(path, entry.key);
  if (const TableInfo* inner = find_table(name)) return {2, inner - schema().data()};
  const TableInfo* table = find_table(path);
  if (!table) return {1, 0};
  return {0, std::ranges::find(table->keys, entry.key, &KeyInfo::name) - table->keys.begin()};
}

void append_table(Value& table, const std::string& path, std::string& out) {
  std::ranges::sort(table.entries, {}, [&](const Entry& e) { return rank_in_table(path, e); });
  for (Entry& e : table.entries) {
    const std::string name = full_name(path, e.key);
    const TableInfo* inner = find_table(name);
    if (!inner) {
      out += entry_text(e) + "\n";
      continue;
    }
    const auto append_inner = [&](Value& row) {
      // Operators append a [fleet] to the export. Other headers stay: release 0.5.0 compares digests of these texts.
      const bool implied =
          name == "fleet" && !row.entries.empty() && std::ranges::all_of(row.entries, [](const Entry& in) {
            return find_table(full_name("fleet", in.key)) != nullptr;
          });
      if (!implied) out += (out.empty() ? "" : "\n") + inner->header() + "\n";
      append_table(row, name, out);
    };
    if (inner->array)
      std::ranges::for_each(e.value.items, append_inner);
    else
      append_inner(e.value);
  }
}

}  // namespace

Value read_tree(std::string_view text) {
  Diagnostics ignored;
  Value root = read_document(text, ignored);
  use_current_names(root, ignored);
  return root;
}

std::string write_tree(Value root) {
  std::string out;
  append_table(root, {}, out);
  return out;
}

Value& value_of(Value& table, const std::string& key) {
  if (Entry* found = table.find(key)) return found->value;
  return table.entries.emplace_back(Entry{.key = key}).value;
}

std::string full_name(std::string_view path, std::string_view key) {
  return std::string(path).append(path.empty() ? "" : ".").append(key);
}

const TableInfo* find_table(std::string_view path) {
  const auto it = std::ranges::find(schema(), path, &TableInfo::path);
  return it == schema().end() ? nullptr : &*it;
}

const KeyInfo* find_key(std::string_view name) {
  const size_t dot = name.rfind('.');
  const TableInfo* table = dot == name.npos ? nullptr : find_table(name.substr(0, dot));
  if (!table) return nullptr;
  const auto found = std::ranges::find(table->keys, name.substr(dot + 1), &KeyInfo::name);
  return found == table->keys.end() ? nullptr : &*found;
}

const Value* matching_row(const Value& rows, const Value& row) {
  for (const std::string_view key : {"name", "username", "identity"}) {
    const Entry* name = row.find(key);
    if (!name) continue;
    const auto found = std::ranges::find_if(rows.items, [&](const Value& other) {
      const Entry* other_name = other.find(key);
      return other_name && other_name->value.text == name->value.text;
    });
    return found == rows.items.end() ? nullptr : &*found;
  }
  return nullptr;
}

}  // namespace ph::settings

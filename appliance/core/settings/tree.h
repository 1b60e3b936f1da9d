// A configuration as a tree that programs change and write again (scope.h, secrets.h). Pure.
#pragma once

#include <string>
#include <string_view>

#include "core/settings/document.h"
#include "core/settings/parse.h"
#include "core/settings/schema.h"

namespace ph::settings {

/// Returns the readable part of a text, with the current names of its keys.
Value read_tree(std::string_view text);
/// Returns the tree as TOML in the order of the schema, without comments.
std::string write_tree(Value root);
/// Like parse(), for a tree with current names. `diagnostics` are those of its reader.
Outcome parse_tree(const Value& root, const std::string& hostname, Diagnostics diagnostics);

/// Returns the value of a key, which is an empty table if the key is new.
Value& value_of(Value& table, const std::string& key);

/// Returns "path.key", or the key if the path is empty.
std::string full_name(std::string_view path, std::string_view key);
/// Return the table or key with a full name, like "log" or "log.level"; null if the schema has none.
const TableInfo* find_table(std::string_view path);
const KeyInfo* find_key(std::string_view name);
/// Returns the row of `rows` with the same name, user name or identity as `row`; null if there is none.
const Value* matching_row(const Value& rows, const Value& row);

/// Calls `visit` with the full name and the value of each string in the tree.
template <class Tree, class Visit>
void for_each_string(Tree& value, const std::string& name, const Visit& visit) {
  if (value.is(Value::Kind::string)) visit(name, value);
  for (Tree& item : value.items) for_each_string(item, name, visit);
  for (auto& e : value.entries) for_each_string(e.value, full_name(name, e.key), visit);
}

}  // namespace ph::settings

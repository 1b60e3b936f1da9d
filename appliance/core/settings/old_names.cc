// Old names of keys, which schema.cc names with formerly(), and keys that no longer exist.
#include "core/settings/old_names.h"

#include <algorithm>
#include <array>

#include "core/settings/key.h"
#include "core/settings/schema.h"

namespace ph::settings {
namespace {

constexpr std::string_view kOldestFirst = "the oldest lines of a category are always sent first";
constexpr std::array kDeletedKeys{
    DeletedKey{"upstream", "live_ratio", kOldestFirst},
    DeletedKey{"upstream", "live_share", kOldestFirst},
    DeletedKey{"input", "on_bad_record", "a bad record always becomes a dead letter"},
    DeletedKey{"route", "origin", "events always carry the name of their node and the path of their file"},
    DeletedKey{"agent.category", "multiline_newlines", "outputs that can carry a newline always get the original text"},
    DeletedKey{"upstream", "safe_mapping", "index names are always valid, and the event is always the text `message`"},
    DeletedKey{"upstream", "header", "a syslog message always has the priority, time, host and program of its event"}};

void remove_key(Value& table, const DeletedKey& key, Diagnostics& out) {
  const Entry* const entry = table.find(key.name);
  if (!entry) return;
  out.warning(entry->place, "`" + std::string(key.name) + "` has no effect: " + std::string(key.behaviour),
              "remove it");
  std::erase_if(table.entries, [&](const Entry& e) { return e.key == key.name; });
}

void rename_key(Value& table, const KeyInfo& key, Diagnostics& out) {
  Entry* old = table.find(key.old.name);
  if (!old) return;
  const std::string before = "`" + std::string(key.old.name) + "`", now = "`" + std::string(key.name) + "`";
  if (const Entry* current = table.find(key.name)) {
    out.error(old->place,
              before + " is the old name of " + now + ", which is at line " + std::to_string(current->place.line),
              "remove " + before);
    std::erase_if(table.entries, [&](const Entry& e) { return e.key == key.old.name; });
    return;
  }
  out.warning(old->place, before + " is the old name of " + now, "write " + now);
  old->key = key.name;
  for (const auto& [value_before, value_now] : key.old.values)
    if (old->value.is(Value::Kind::string) && old->value.text == value_before) old->value.text = value_now;
}

/// Handles the table at `path` below `value`, or every row if it is an array of tables.
void rename_keys(Value& value, std::string_view path, const TableInfo& info, Diagnostics& out) {
  if (value.is(Value::Kind::array)) {
    for (Value& row : value.items) rename_keys(row, path, info, out);
  } else if (path.empty()) {
    for (const KeyInfo& key : info.keys)
      if (!key.old.name.empty()) rename_key(value, key, out);
    for (const DeletedKey& key : kDeletedKeys)
      if (key.table == info.path) remove_key(value, key, out);
  } else if (Entry* inner = value.find(path.substr(0, path.find('.')))) {
    path.remove_prefix(std::min(path.size(), inner->key.size() + 1));
    rename_keys(inner->value, path, info, out);
  }
}

}  // namespace

std::span<const DeletedKey> deleted_keys() {
  return kDeletedKeys;
}

void use_current_names(Value& root, Diagnostics& out) {
  for (const TableInfo& table : schema()) rename_keys(root, table.path, table, out);
}

}  // namespace ph::settings

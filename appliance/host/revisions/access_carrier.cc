#include "host/revisions/access_carrier.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "core/settings/difference.h"
#include "core/settings/tree.h"

namespace ph::host {
namespace {

using settings::Entry;
using settings::Value;

constexpr const char* kBrokerAccess[] = {"acl", "authn", "authz",      "user",           "psk", "psk_identity", "realm",
                                         "jwt", "http",  "http_authz", "flapping_detect"};

/// Makes the key of `to` equal to that of `from`, also if it is missing there.
void copy_key(Value& to, const Value& from, std::string_view key) {
  std::erase_if(to.entries, [&](const Entry& entry) { return entry.key == key; });
  if (const Entry* const found = from.find(key)) to.entries.push_back(*found);
}

Value table_in(const Value& root, std::string_view key) {
  const Entry* const found = root.find(key);
  return found ? found->value : Value();
}

/// Calls `keep(earlier row, present row or null)` for each row of an array of tables.
void filter_rows(Value& root, const Value& present, std::string_view key, const auto& keep) {
  Entry* const rows = root.find(key);
  if (!rows) return;
  const Value now = table_in(present, key);
  for (Value& row : std::exchange(rows->value.items, {}))
    if (keep(row, settings::matching_row(now, row))) rows->value.items.push_back(std::move(row));
}

/// Removes the key of a feature from all rows.
// NOLINTNEXTLINE(misc-no-recursion): the depth is that of the schema
void erase_feature(Value& at, std::string_view path, std::string_view value) {
  for (Value& item : at.items) erase_feature(item, path, value);
  const std::string_view name = path.substr(0, path.find('.'));
  if (name == path)
    std::erase_if(at.entries,
                  [&](const Entry& e) { return e.key == name && (value.empty() || e.value.text == value); });
  else if (Entry* const inner = at.find(name))
    erase_feature(inner->value, path.substr(name.size() + 1), value);
}

void carry_broker(Value& root, const Value& present) {
  copy_key(root, present, "listener");
  Value broker = table_in(root, "broker");
  const Value now = table_in(present, "broker");
  for (const char* key : kBrokerAccess) copy_key(broker, now, key);
  if (Entry* const there = root.find("broker"))
    there->value = std::move(broker);
  else if (!broker.entries.empty())
    root.entries.push_back({"broker", {}, std::move(broker)});
}

void carry_links(Value& root, const Value& present) {
  if (present.find("tls")) {
    // A first [tls] changes the default of the upstreams, unless they say otherwise.
    if (!root.find("tls"))
      filter_rows(root, present, "upstream", [](Value& row, const Value* now) {
        if (now) copy_key(row, *now, "tls");
        return true;
      });
    copy_key(root, present, "tls");
  }
  Entry* const receiver = root.find("receiver");
  if (!receiver) return;
  const Value now = table_in(present, "receiver");
  for (const char* key : {"link", "lsd", "tls", "insecure_plain", "peer"}) copy_key(receiver->value, now, key);
}

}  // namespace

std::string with_access_of(const std::string& earlier, std::string_view present, std::string_view version,
                           Features table) {
  Value now = settings::read_tree(present);
  for (const Feature& feature : unreadable_features(present, version, table))
    if (!feature.used) erase_feature(now, feature.key, feature.value);  // the key of the others has further uses
  Value root = settings::read_tree(earlier);
  carry_broker(root, now);
  carry_links(root, now);
  copy_key(root, now, "api");
  filter_rows(root, now, "input", [](Value& row, const Value* same) {
    if (same) row = *same;
    return same != nullptr;
  });
  filter_rows(root, now, "route", [](Value& row, const Value* same) {
    if (same) copy_key(row, *same, "filter");
    return true;
  });
  std::string out = settings::write_tree(std::move(root));
  return settings::differences(earlier, out).empty() ? earlier : out;
}

}  // namespace ph::host

#include "core/settings/scope.h"

#include <algorithm>
#include <utility>

#include "core/settings/inputs.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

// clang-format off
constexpr std::string_view kNodeKeys[] = {
    "node", "system", "tls", "api", "cluster.store", "input",
    "agent.dir", "agent.mode", "agent.include", "agent.exclude", "agent.journal", "agent.category", "agent.directory",
    "receiver.dir", "listener.bind",
    "listener.ca", "listener.cert", "listener.key", "listener.crl", "broker.realm.password_file", "broker.jwt.jwks_ca",
    "upstream.ca", "upstream.cert", "upstream.key", "upstream.client_id", "upstream.credentials_file",
    "broker.authn.password_file", "broker.psk.file", "broker.http.ca", "broker.http_authz.ca",
    "broker.jwt.secret_file", "broker.jwt.public_key_file", "broker.jwt.jwks_file",
    "fleet.upstream", "fleet.token", "fleet.issuers", "fleet.keys", "fleet.allow", "fleet.keep", "fleet.window",
    "fleet.poll", "fleet.updates_max", "fleet.manager",
    "broker.response_information", "broker.overload_protection.memory_max"};
// clang-format on

/// Returns true for tables that exist only on the nodes whose file has them, because they need a path or an address.
bool exists_by_file(std::string_view table) {
  return table == "listener" || table == "agent" || table == "receiver";
}

/// Returns true for tables whose existence enables a feature on all nodes.
bool exists_by_cluster(std::string_view table) {
  return table == "broker.jwt" || table == "broker.http" || table == "broker.http_authz";
}

/// Returns true also for a secret in the form { file = "path" }.
bool is_node_entry(const std::string& name, const Value& value) {
  return is_node_key(name) || (find_key(name) && value.find("file"));
}

void remove_node_keys(Value& table, const std::string& path) {
  std::erase_if(table.entries, [&](const Entry& e) { return is_node_entry(full_name(path, e.key), e.value); });
  for (Entry& e : table.entries) {
    const std::string name = full_name(path, e.key);
    if (!find_table(name)) continue;
    if (exists_by_file(name)) std::erase_if(e.value.items, [](const Value& row) { return !row.find("name"); });
    remove_node_keys(e.value, name);
    for (Value& row : e.value.items) remove_node_keys(row, name);
  }
  std::erase_if(table.entries, [&](const Entry& e) {
    const std::string name = full_name(path, e.key);
    return e.value.is(Value::Kind::table) && e.value.entries.empty() && !exists_by_file(name) &&
           !exists_by_cluster(name);
  });
}

void set_entry(Value& table, Entry entry) {
  std::erase_if(table.entries, [&](const Entry& e) { return e.key == entry.key; });
  table.entries.push_back(std::move(entry));
}

/// Returns a table of the cluster with the node keys of the same table in the file.
Value add_node_keys(Value table, const Value& file, const std::string& path) {
  for (Entry own : file.entries) {
    const std::string name = full_name(path, own.key);
    const TableInfo* inner = find_table(name);
    Entry* shared = table.find(own.key);
    if (is_node_entry(name, own.value) || (exists_by_file(name) && !shared)) {
      set_entry(table, std::move(own));
    } else if (inner && !inner->array) {
      own.value = add_node_keys(shared ? shared->value : Value{}, own.value, name);
      if (shared || (!own.value.entries.empty() && !exists_by_cluster(name))) set_entry(table, std::move(own));
    } else if (shared && exists_by_file(name)) {
      for (Value& row : own.value.items)
        if (const Value* shared_row = matching_row(shared->value, row)) row = add_node_keys(*shared_row, row, name);
      set_entry(table, std::move(own));
    } else if (shared && inner) {
      for (Value& row : shared->value.items)
        if (const Value* own_row = matching_row(own.value, row)) row = add_node_keys(row, *own_row, name);
    }
  }
  return table;
}

}  // namespace

bool is_node_key(std::string_view name) {
  if (const KeyInfo* key = find_key(name); key && !key->live) return true;
  if (is_input_key(name)) return true;
  return std::ranges::any_of(kNodeKeys, [&](std::string_view listed) {
    return name.starts_with(listed) && (name.size() == listed.size() || name[listed.size()] == '.');
  });
}

std::string cluster_keys(std::string_view text, std::string_view previous) {
  Value root = read_tree(text);
  const Value before = read_tree(previous);
  for (const Entry& old : before.entries) {
    if (!exists_by_file(old.key)) continue;
    if (Entry* now = root.find(old.key)) {
      for (const Value& row : old.value.items)
        if (!matching_row(now->value, row)) now->value.items.push_back(row);
    } else {
      root.entries.push_back(old);
    }
  }
  remove_node_keys(root, {});
  return "# Cluster keys\n" + write_tree(std::move(root));
}

std::string with_cluster_keys(std::string_view file, std::string_view cluster) {
  const Value own = read_tree(file);
  Value root = read_tree(cluster);
  remove_node_keys(root, {});  // another node must not be able to name files of this machine
  std::erase_if(root.entries, [&](const Entry& e) { return exists_by_file(e.key) && !own.find(e.key); });
  return write_tree(add_node_keys(std::move(root), own, {}));
}

}  // namespace ph::settings

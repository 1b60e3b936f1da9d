#include "core/settings/secrets.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/ascii.h"
#include "core/settings/proxy.h"
#include "core/settings/server_url.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

constexpr std::string_view kSecretKeys[] = {
    "upstream.password",       "upstream.token",     "broker.jwt.secret", "broker.user.password_hash",
    "broker.psk_identity.key", "input.token.secret", "fleet.token",       "fleet.manager.issuer_key"};

/// Returns a string of the key `name` as the operator sees it.
std::string marked(std::string_view name, const std::string& text) {
  const std::string mark(kSecretMark);
  if (std::ranges::find(kSecretKeys, name) != std::end(kSecretKeys)) return mark;
  if (name == "upstream.headers") return text.substr(0, text.find(':')) + ": " + mark;
  if (name == "upstream.proxy") return without_login(text);
  const size_t scheme = text.find("://");
  const bool is_url = name.starts_with("upstream.addresses") || name == "system.proxy" || name.ends_with("url");
  if (!is_url || scheme == text.npos) return text;
  std::string url = without_query(text);
  const size_t user = scheme + 3, at = url.rfind('@', name == "system.proxy" ? url.npos : url.find('/', user));
  return at == url.npos || at < user ? url : url.replace(user, at - user, mark);
}

std::string marked_text(Value table, const std::string& path) {
  for_each_string(table, path, [](const std::string& name, Value& v) { v.text = marked(name, v.text); });
  return write_tree(std::move(table));
}

/// Returns the keys that select the server of an upstream as text.
std::string server_text(const Value& row) {
  Value keys;
  for (const char* key : {"protocol", "addresses", "server_name", "proxy", "bucket"})
    if (const Entry* e = row.find(key)) keys.entries.push_back(*e);
  return marked_text(std::move(keys), "upstream");
}

/// Restores the strings of one key. Equal marks get their secrets in the previous order.
void restore_key(Value& edited, const Value& current, const std::string& key, Diagnostics& out) {
  using Known = std::pair<std::string, std::string>;  // with the mark, with the secret
  std::vector<Known> known;
  for_each_string(current, key,
                  [&](const std::string& name, const Value& v) { known.emplace_back(marked(name, v.text), v.text); });
  for_each_string(edited, key, [&](const std::string& name, Value& v) {
    if (!v.text.contains(kSecretMark)) return;
    const auto found = std::ranges::find_if(known, [&](const Known& k) {
      return k.first == v.text && marked(name, k.second) == v.text;  // a secret must not become a visible value
    });
    if (found == known.end())
      return out.error(v.place, "`" + key + "` has no stored secret for this name and server", "enter the secret");
    v.text = std::move(found->second);
    known.erase(found);
  });
}

void restore_table(Value& edited, const Value& current, const std::string& path, Diagnostics& out) {
  const Value none;
  for (Entry& e : edited.entries) {
    const std::string name = full_name(path, e.key);
    const Entry* found = current.find(e.key);
    const Value& before = found ? found->value : none;
    if (!find_table(name)) {
      // The error about a value of the wrong kind would quote the secret.
      restore_key(e.value, e.value.kind == before.kind ? before : none, name, out);
      continue;
    }
    restore_table(e.value, before, name, out);
    for (Value& row : e.value.items) {
      const Value* old = matching_row(before, row);
      restore_table(row, old && server_text(*old) == server_text(row) ? *old : none, name, out);
    }
  }
}

}  // namespace

std::string without_secrets(std::string_view text) {
  return marked_text(read_tree(text), {});
}

bool is_literal_secret(std::string_view name, const std::string& text) {
  if (text.empty() || text.contains(kSecretMark) || marked(name, text) == text) return false;
  if (std::ranges::find(kSecretKeys, name) != std::end(kSecretKeys)) return !name.ends_with("_hash");
  // Each header and query gets a mark, but most have no secret.
  constexpr std::string_view kSigns[] = {"@", "auth", "cookie", "key", "pass", "secret", "sig", "token"};
  return std::ranges::any_of(kSigns,
                             [lower = ascii_lower(text)](std::string_view sign) { return lower.contains(sign); });
}

void restore_secrets(Value& edited, const Value& current, Diagnostics& out) {
  restore_table(edited, current, {}, out);
}

}  // namespace ph::settings

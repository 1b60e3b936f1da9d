#include "core/settings/credentials.h"

#include <algorithm>
#include <initializer_list>
#include <ranges>
#include <utility>

#include "core/settings/at.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

/// Corrects the tree of an earlier revision.
class RollbackFilter {
 public:
  RollbackFilter(std::string_view earlier, std::string_view present)
      : text_(earlier), earlier_(read_tree(earlier)), present_(read_tree(present)) {}

  void revocations(const RevokesMore& more = {}) {
    revocation_list(part(earlier_, {"tls"}), part(present_, {"tls"}), "tls", more);
    for (Value& row : part(earlier_, {"listener"}).items) {
      if (const Value* now = present_server("listener", row); now && asks_for_certificate(row))
        revocation_list(row, *now, "listener " + text_at(row, "bind"), more);
    }
  }

  void authorities(const AuthorityRemoved& removed, std::vector<std::string>& paths) {
    const auto keep = [&](Value& table, const Value& now, std::initializer_list<const char*> files,
                          const std::string& label) {
      if (!table.find("ca") || !now.find("ca") || !removed(text_at(table, "ca"), text_at(now, "ca"))) return;
      for (const char* key : files) {
        if (now.find(key)) paths.push_back(text_at(now, key));
        if (text_at(table, key) == text_at(now, key)) continue;
        std::erase_if(table.entries, [&](const Entry& e) { return e.key == key; });
        if (now.find(key)) table.entries.push_back(*now.find(key));
        kept_.push_back(label + " (" + key + ")");
      }
    };
    // On a node that only sends, tls.ca admits nobody, and a wrong one must be easy to take back.
    bool tls_admits = earlier_.find("receiver") || earlier_.find("cluster");
    for (const std::string kind : {"listener", "input"})
      for (Value& row : part(earlier_, {kind}).items) {
        tls_admits = tls_admits || (asks_for_certificate(row) && !row.find("ca"));
        if (const Value* now = present_server(kind, row))
          keep(row, *now, {"ca", "crl"}, kind + " " + text_at(row, "bind"));
      }
    if (tls_admits) keep(part(earlier_, {"tls"}), part(present_, {"tls"}), {"ca", "crl", "cert", "key"}, "tls");
  }

  void broker() {
    // A removed user is disabled instead of deleted, so that no other method of authentication decides about the name.
    for (Value& row : part(earlier_, {"broker", "user"}).items) {
      const std::string label = "broker.user " + text_at(row, "username");
      const Value* now = same_row(part(present_, {"broker", "user"}), row, "username");
      if (now) secret(row, *now, "password_hash", label);
      if (!is_disabled(row) && (!now || is_disabled(*now)))
        set(row, "disabled", {.kind = Value::Kind::boolean, .boolean = true}, label);
    }
    rows(part(earlier_, {"broker", "psk_identity"}), part(present_, {"broker", "psk_identity"}), "identity", "key",
         "broker.psk_identity");
    for (const auto& [table, key] : {std::pair("authn", "password_file"), std::pair("psk", "file")})
      secret(part(earlier_, {"broker", table}), part(present_, {"broker", table}), key, full_name("broker", table));
    for (Value& row : part(earlier_, {"broker", "realm"}).items)
      if (const Value* now = same_row(part(present_, {"broker", "realm"}), row, "name"))
        secret(row, *now, "password_file", "broker.realm " + text_at(row, "name"));
    // The other keys of this table depend on the kind of its key, so it stays as a whole.
    Value& jwt = part(earlier_, {"broker", "jwt"});
    const Value& now = part(present_, {"broker", "jwt"});
    for (const char* key : {"secret", "secret_file", "public_key_file", "jwks_file"})
      if (jwt.find(key) && !now.entries.empty() && text_at(jwt, key) != text_at(now, key)) {
        jwt = now;
        kept_.emplace_back("broker.jwt");
      }
  }

  void inputs() {
    keep_rows(part(earlier_, {"input"}), [this](Value& row) {
      Value& tokens = part(row, {"token"});
      if (tokens.items.empty()) return true;
      const Value* input = same_row(part(present_, {"input"}), row, "name");
      const Value* now = At{input}.value("token");
      if (input && !now) return true;  // the input is open now, so the tokens restrict it
      rows(tokens, now ? *now : missing_, "name", "secret", "input " + text_at(row, "name") + " token");
      if (tokens.items.empty() && now) tokens = *now;
      return !tokens.items.empty();  // without tokens, the input would admit all senders
    });
  }

  void public_keys() {
    keys(part(earlier_, {"system", "admin_keys"}), part(present_, {"system", "admin_keys"}), "system.admin_keys");
    keep_rows(part(earlier_, {"system", "consumer"}), [this](Value& row) {
      const Value* now = At{same_row(part(present_, {"system", "consumer"}), row, "name")}.value("keys");
      keys(part(row, {"keys"}), now ? *now : missing_, "system.consumer " + text_at(row, "name"));
      return now != nullptr;
    });
    for (const char* key : {"keys", "issuers"})
      if (const Value& now = part(present_, {"fleet", key}); !now.items.empty())
        keys(part(earlier_, {"fleet", key}), now, full_name("fleet", key));
  }

  CorrectedText result() {
    if (kept_.empty()) return {std::string(text_), {}};
    return {write_tree(std::move(earlier_)), std::move(kept_)};
  }

 private:
  /// Returns `missing_` if the table lacks the path.
  Value& part(Value& table, std::initializer_list<std::string_view> path) {
    Value* at = &table;
    for (const std::string_view key : path) {
      Entry* found = at->find(key);
      at = found ? &found->value : &missing_;
    }
    return *at;
  }
  /// Returns the string of a key, or the path in { file = "path" }.
  static std::string text_at(const Value& table, std::string_view key) {
    const Entry* found = table.find(key);
    return found ? found->value.text + text_at(found->value, "file") : std::string();
  }
  static bool is_disabled(const Value& user) { return user.find("disabled") && user.find("disabled")->value.boolean; }
  static const Value* same_row(const Value& all, const Value& row, std::string_view key) {
    const std::string name = text_at(row, key), realm = text_at(row, "realm");
    const auto found = std::ranges::find_if(
        all.items, [&](const Value& other) { return text_at(other, key) == name && text_at(other, "realm") == realm; });
    return found == all.items.end() ? nullptr : &*found;
  }
  /// Returns the present form of a listener or an input, which may have another name or another address.
  const Value* present_server(std::string_view kind, const Value& row) {
    const Value* named = row.find("name") ? same_row(part(present_, {kind}), row, "name") : nullptr;
    return named ? named : same_row(part(present_, {kind}), row, "bind");
  }
  static bool asks_for_certificate(const Value& row) {
    return row.find("client_certificate") && text_at(row, "client_certificate") != "none";
  }
  /// `keep` may change the row.
  static void keep_rows(Value& all, const std::function<bool(Value&)>& keep) {
    for (Value& row : std::exchange(all.items, {}))
      if (keep(row)) all.items.push_back(std::move(row));
  }

  void set(Value& table, const std::string& key, Value value, const std::string& label) {
    std::erase_if(table.entries, [&](const Entry& e) { return e.key == key; });
    table.entries.push_back({key, {}, std::move(value)});
    kept_.push_back(label + " (" + key + ")");
  }
  void secret(Value& table, const Value& now, const std::string& key, const std::string& label) {
    if (table.find(key) && now.find(key) && text_at(table, key) != text_at(now, key))
      set(table, key, now.find(key)->value, label);
  }
  void revocation_list(Value& table, const Value& now, const std::string& label, const RevokesMore& more) {
    if (!table.entries.empty() && now.find("crl") && text_at(table, "ca") == text_at(now, "ca") &&
        text_at(table, "crl") != text_at(now, "crl") && (!more || more(text_at(table, "crl"), text_at(now, "crl"))))
      set(table, "crl", now.find("crl")->value, label);
  }
  void rows(Value& all, const Value& present, const char* name_key, const char* secret_key, const std::string& table) {
    keep_rows(all, [&](Value& row) {
      const std::string label = table + " " + text_at(row, name_key);
      const Value* now = same_row(present, row, name_key);
      if (now)
        secret(row, *now, secret_key, label);
      else
        kept_.push_back(label);
      return now != nullptr;
    });
  }
  /// If one of the keys was removed, the present list stays, because it has the successor.
  void keys(Value& list, const Value& now, const std::string& label) {
    const auto stays = [&](const Value& key) { return std::ranges::count(now.items, key.text, &Value::text) > 0; };
    if (std::ranges::all_of(list.items, stays)) return;
    list.items = now.items;
    kept_.push_back(label);
  }

  std::string_view text_;
  Value earlier_, present_;
  Value missing_;  // stays empty
  std::vector<std::string> kept_;
};

/// Removes an item of an array from the text, with its comma, if it is written in the usual way.
void erase_string_item(std::string& text, const Value& item) {
  size_t line = 0;
  for (uint32_t number = 1; number < item.place.line; ++number) line = text.find('\n', line) + 1;
  const size_t at = text.find(item.text, line);
  if (at == text.npos || at == 0) return;
  size_t end = at + item.text.size() + 1;
  if (const size_t next = text.find_first_not_of(" \t", end); next != text.npos && text[next] == ',') end = next + 1;
  text.erase(at - 1, end - at + 1);
}

}  // namespace

CorrectedText keep_revocations(std::string_view earlier, std::string_view present, const RevokesMore& more) {
  RollbackFilter filter(earlier, present);
  filter.revocations(more);
  return filter.result();
}

CorrectedText keep_removals(std::string_view earlier, std::string_view present) {
  RollbackFilter filter(earlier, present);
  filter.revocations();
  filter.broker();
  filter.inputs();
  filter.public_keys();
  return filter.result();
}

CorrectedText keep_authorities(std::string_view earlier, std::string_view present, const AuthorityRemoved& removed,
                               std::vector<std::string>& paths) {
  RollbackFilter filter(earlier, present);
  filter.authorities(removed, paths);
  return filter.result();
}

std::string without_admin_keys(std::string_view text, const std::function<bool(std::string_view)>& chosen) {
  std::string edited(text);
  Value root = read_tree(text);
  Entry* system = root.find("system");
  Entry* keys = system ? system->value.find("admin_keys") : nullptr;
  if (!keys) return edited;
  for (const Value& key : std::views::reverse(keys->value.items))
    if (chosen(key.text)) erase_string_item(edited, key);
  std::erase_if(keys->value.items, [&](const Value& key) { return chosen(key.text); });
  // The edit keeps the comments, but fails for a string with escapes.
  const std::string exact = write_tree(std::move(root));
  return write_tree(read_tree(edited)) == exact ? edited : exact;
}

}  // namespace ph::settings

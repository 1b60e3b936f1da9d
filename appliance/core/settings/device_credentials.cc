#include "core/settings/device_credentials.h"

#include <algorithm>

#include "base/saved_text.h"
#include "core/security/rows.h"

namespace ph::settings {
namespace {

struct Kind {
  const char* word;  // of a label
  const char* name_key;
  const char* secret_key;
};
constexpr Kind kUser{"user", "username", "password_hash"};
constexpr Kind kKey{"pre-shared key", "identity", "key"};
constexpr Kind kToken{"token", "name", "secret"};

/// A table with one credential, or the path of a file with a line for each.
struct Source {
  const Kind* kind;
  std::string scope;  // the end of its labels
  Value* value;

  bool is_file() const { return value->is(Value::Kind::string); }
  std::string label(std::string_view name) const { return std::string(kind->word) + " " + std::string(name) + scope; }
};

Value* member(Value* table, std::string_view key) {
  Entry* const found = table ? table->find(key) : nullptr;
  return found ? &found->value : nullptr;
}

std::string text_of(Value* table, std::string_view key) {
  const Value* const value = member(table, key);
  return value ? value->text : "";
}

std::vector<Value*> rows_of(Value* table, std::string_view key) {
  std::vector<Value*> out;
  if (Value* const list = member(table, key))
    for (Value& row : list->items) out.push_back(&row);
  return out;
}

std::vector<Source> sources_of(Value& root) {
  std::vector<Source> out;
  const auto add = [&out](const Kind& kind, const std::string& realm, Value* value) {
    if (value) out.push_back({&kind, realm.empty() ? "" : " of realm " + realm, value});
  };
  Value* const broker = member(&root, "broker");
  for (Value* row : rows_of(broker, "user")) add(kUser, text_of(row, "realm"), row);
  for (Value* row : rows_of(broker, "psk_identity")) add(kKey, text_of(row, "realm"), row);
  add(kUser, "", member(member(broker, "authn"), "password_file"));
  add(kKey, "", member(member(broker, "psk"), "file"));
  for (Value* realm : rows_of(broker, "realm")) add(kUser, text_of(realm, "name"), member(realm, "password_file"));
  for (Value* input : rows_of(&root, "input"))
    for (Value* row : rows_of(input, "token")) out.push_back({&kToken, " of input " + text_of(input, "name"), row});
  return out;
}

/// Calls visit(name, secret) for each credential. A faulty line ends a file, which the node refuses anyway.
void for_each_credential(const Source& source, const ReadNamedFile& read, const auto& visit) {
  if (source.is_file()) {
    (void)security::for_each_row(read(source.value->text), {}, "", "", [&](ByteView name, ByteView secret) {
      visit(std::string(name), std::string(secret));
      return Result<>();
    });
    return;
  }
  if (const Value* const disabled = member(source.value, "disabled"); disabled && disabled->boolean) return;
  const std::string file = text_of(member(source.value, source.kind->secret_key), "file");
  const std::string secret = file.empty() ? text_of(source.value, source.kind->secret_key) : read(file);
  visit(text_of(source.value, source.kind->name_key), std::string(without_blanks(secret.substr(0, secret.find('\n')))));
}

void set_member(Value& table, const std::string& key, Value value) {
  std::erase_if(table.entries, [&](const Entry& entry) { return entry.key == key; });
  table.entries.push_back({key, {}, std::move(value)});
}

/// The table stays. An input without tokens would admit all senders, and another method could admit an unknown user.
void change_table(const Source& source, const std::string& secret, const std::string& unknown_secret) {
  if (secret.empty() && source.kind == &kUser)
    return set_member(*source.value, "disabled", {.kind = Value::Kind::boolean, .boolean = true});
  set_member(*source.value, source.kind->secret_key,
             {.kind = Value::Kind::string, .text = secret.empty() ? unknown_secret : secret});
}

}  // namespace

DeviceCredentials device_credentials(Value root, const ReadNamedFile& read) {
  DeviceCredentials out;
  for (const Source& source : sources_of(root))
    for_each_credential(source, read, [&](const std::string& name, const std::string& secret) {
      out[source.label(name)] = {source.kind == &kToken ? "" : name, secret};
    });
  return out;
}

std::vector<std::string> ended_credentials(const DeviceCredentials& before, const DeviceCredentials& after) {
  std::vector<std::string> out;
  for (const auto& [label, credential] : before)
    if (const auto now = after.find(label); now == after.end() || now->second.secret != credential.secret)
      out.push_back(label);
  return out;
}

std::vector<std::string> credential_files(Value root) {
  std::vector<std::string> out;
  for (const Source& source : sources_of(root))
    if (source.is_file()) out.push_back(source.value->text);
  return out;
}

std::vector<std::string> revocation_files(Value root) {
  std::vector<std::string> out;
  for (Value* listener : rows_of(&root, "listener"))
    if (member(listener, "crl")) out.push_back(text_of(listener, "crl"));
  return out;
}

Result<bool> change_credentials(Value& root, const CredentialChange& change) {
  bool any = false;
  for (const Source& source : sources_of(root)) {
    bool changed = false;
    std::string lines = "# Without the credentials that a plan has removed.\n", secret;
    for_each_credential(source, change.read, [&](const std::string& name, const std::string& old) {
      const std::string label = source.label(name);
      const auto now = change.present.find(label);
      secret = !change.labels.contains(label) ? old : now == change.present.end() ? "" : now->second.secret;
      changed = changed || secret != old || (old.empty() && change.labels.contains(label));
      if (!secret.empty()) lines.append(name).append(":").append(secret).append("\n");
    });
    any = any || changed;
    if (changed && !source.is_file()) change_table(source, secret, change.unknown_secret);
    if (changed && source.is_file()) {
      PH_ASSIGN(source.value->text, change.write(source.value->text, lines));
    }
  }
  return any;
}

}  // namespace ph::settings

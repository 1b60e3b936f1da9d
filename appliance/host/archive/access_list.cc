#include "host/archive/access_list.h"

#include <algorithm>
#include <iterator>

#include "base/hash.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "base/stored_records.h"
#include "core/security/records.h"
#include "core/security/rows.h"
#include "core/settings/tree.h"
#include "host/archive/records.h"
#include "host/inventory/inventory.h"

namespace ph::host {
namespace {

struct CredentialRecord {
  std::string_view prefix, noun;
  bool has_name = true;  // the rest of the key
};
constexpr CredentialRecord kCredentialRecords[] = {{stored::prefix("access_user"), "user "},
                                                   {stored::prefix("access_api_key"), "API key "},
                                                   {stored::prefix("dashboard_account"), "account "},
                                                   {stored::prefix("fleet_invitation"), "invitation ", false}};

/// Keys of the configuration whose values admit somebody.
constexpr std::string_view kCredentialKeys[] = {"broker.user", "broker.psk_identity", "broker.jwt.secret",
                                                "input.token", "system.admin_keys",   "system.consumer",
                                                "fleet.keys",  "fleet.issuers"};

uint64_t hash_of_strings(const settings::Value& value) {
  uint64_t sum = 0;  // the order of keys does not count
  settings::for_each_string(
      value, "", [&](const std::string& key, const settings::Value& one) { sum += fnv1a(one.text, fnv1a(key)); });
  return sum;
}

std::string name_of_row(const settings::Value& row) {
  std::string out;
  for (const char* key : {"realm", "name", "username", "identity"})
    if (const settings::Entry* const name = row.find(key)) out += " " + printable(name->value.text);
  return out;
}

// NOLINTNEXTLINE(misc-no-recursion): the depth is that of the schema
void add_settings(const settings::Value& value, const std::string& key, const std::string& names,
                  std::map<std::string, uint64_t>& to) {
  const bool is_credential = std::ranges::count(kCredentialKeys, key) > 0;
  if (value.is(settings::Value::Kind::array)) {
    for (const settings::Value& row : value.items) add_settings(row, key, names + name_of_row(row), to);
  } else if (!is_credential) {
    for (const settings::Entry& e : value.entries) add_settings(e.value, settings::full_name(key, e.key), names, to);
  } else if (const settings::Entry* const disabled = value.find("disabled"); !disabled || !disabled->value.boolean) {
    to[key + names] += hash_of_strings(value);
  }
}

std::string deny_rule_text(const security::Rule& rule) {
  std::string out = "deny rule";
  if (rule.username) out += " for user " + *rule.username;
  if (rule.client_id) out += " for client " + *rule.client_id;
  if (rule.address) out += " for " + security::to_string(*rule.address);
  for (const security::TopicRule& topic : rule.topics) out += " " + security::to_string(topic);
  return printable(out);
}

}  // namespace

Result<> AccessList::add_records(ByteView records) {
  return for_each_record(records, [this](ByteView key, ByteView value) {
    for (const CredentialRecord& kind : kCredentialRecords) {
      if (!key.starts_with(kind.prefix)) continue;
      const ByteView rest = key.substr(kind.prefix.size());
      credentials_[std::string(kind.noun) + (kind.has_name ? printable(rest) : to_hex(rest))] = fnv1a(value);
    }
    if (key.starts_with(security::kBanPrefix)) {
      if (const auto ban = security::decode_ban(key, value); ban && !ban->from)
        restrictions_.insert("ban of " + std::string(security::name(ban->by)) + " " + printable(ban->who));
    } else if (key.starts_with(security::kRulePrefix)) {
      if (const auto rule = security::decode_rule(value); rule && rule->permission == security::Permission::deny)
        restrictions_.insert(deny_rule_text(*rule));
    }
  });
}

void AccessList::add_files(const NodeFiles& files, const std::string& directory) {
  using Kind = ConfigFile::Kind;
  add_settings(settings::read_tree(files.configuration), "", "", credentials_);
  for (const ConfigFile& file : config_files(files.configuration, directory)) {
    const auto saved = std::ranges::find(files.files, file.name, &BackupFile::path);
    if (saved == files.files.end()) continue;
    if (file.verifies_clients() || file.key == "tls.ca") {
      if (!file.implied) credentials_["file " + printable(file.name)] = fnv1a(saved->bytes);
    } else if (file.kind == Kind::passwords || file.kind == Kind::psk) {
      // The check of the configuration reports a malformed file.
      (void)security::for_each_row(decode_text(saved->bytes).value_or(""), kBadSettingsFile, "name", "secret",
                                   [&](ByteView name, ByteView secret) {
                                     credentials_[printable(name) + " in " + printable(file.name)] = fnv1a(secret);
                                     return Result<>();
                                   });
    }
  }
}

std::vector<std::string> AccessList::credentials_beyond(const AccessList& present) const {
  std::vector<std::string> out;
  for (const auto& [name, hash] : credentials_)
    if (const auto now = present.credentials_.find(name); now == present.credentials_.end() || now->second != hash)
      out.push_back(name);
  return out;
}

std::vector<std::string> AccessList::restrictions_beyond(const AccessList& other) const {
  std::vector<std::string> out;
  std::ranges::set_difference(restrictions_, other.restrictions_, std::back_inserter(out));
  return out;
}

}  // namespace ph::host

#include "core/migrate/mosquitto_realm.h"

#include <algorithm>
#include <ranges>

#include "core/migrate/mosquitto_dynsec.h"
#include "core/security/lint.h"
#include "core/security/password.h"
#include "core/security/psk.h"

namespace ph::migrate {
namespace {

/// Sets a source, unless another option has done that.
void set_source(MosquittoRealm::Sources& all, std::string& source, const MosquittoOption* option) {
  if (!option) return;
  if (!source.empty() && source != option->value)
    all.faults.push_back(option->about("a listener can have only one file of this kind"));
  source = option->value;
}

void add_plugin(const MosquittoPlugin& plugin, MosquittoRealm::Sources& to) {
  const std::string& path = plugin.loaded.value;
  const std::string_view file = std::string_view(path).substr(path.find_last_of("/\\") + 1);
  const auto source = [&](std::string_view library, std::string_view option, std::string& into) {
    const MosquittoOption* const set = file.starts_with(library) ? plugin.options.find(option) : nullptr;
    set_source(to, into, set);
    return set != nullptr;
  };
  if (!source("mosquitto_dynamic_security.", "config_file", to.dynamic) &&
      !source("mosquitto_acl_file.", "acl_file", to.acl) &&
      !source("mosquitto_password_file.", "password_file", to.passwords))
    to.faults.push_back(
        plugin.loaded.about("this plugin is not supported; see [broker.http], [broker.http_authz] and [broker.jwt]"));
  else if (!to.dynamic.empty() && !(to.acl + to.passwords).empty())
    to.faults.push_back(plugin.loaded.about("dynamic security cannot be combined with a password file or an ACL file"));
}

/// In version 2.0, all instances of dynamic security share their clients and roles, even with copies of the library.
void refuse_mixed_files(const MosquittoConfig& config, const MosquittoPlugin& plugin, MosquittoRealm::Sources& to) {
  if (to.dynamic.empty() || plugin.loaded.name == "plugin_load") return;  // 2.0 lacks this option
  if (std::ranges::any_of(config.plugins, [&](const MosquittoPlugin& other) {
        return other.loaded.value.contains("mosquitto_dynamic_security.") &&
               other.options.text("config_file") != to.dynamic;
      }))
    to.faults.push_back(plugin.loaded.about("it is loaded with several files, which version 2.0 mixes; use one file"));
}

MosquittoRealm::Sources sources_of(const MosquittoConfig& config, const MosquittoListener& listener) {
  MosquittoRealm::Sources out;
  for (const MosquittoOptions* o : {&config.global, &listener.options}) {
    set_source(out, out.passwords, o->find("password_file"));
    set_source(out, out.acl, o->find("acl_file"));
    set_source(out, out.keys, o->find("psk_file"));
  }
  for (const MosquittoOptions* o : {&config.global, &listener.options})
    for (const size_t plugin : o->plugins) {
      add_plugin(config.plugins[plugin], out);
      refuse_mixed_files(config, config.plugins[plugin], out);
    }
  return out;
}

Result<> read_sources(const MosquittoFiles& files, MosquittoRealm& realm) {
  const MosquittoRealm::Sources& from = realm.sources;
  if (!from.keys.empty()) {
    PH_ASSIGN(const std::string text, files.read(from.keys));
    realm.keys = read_mosquitto_passwords(text, true);
  }
  if (!from.passwords.empty()) {
    PH_ASSIGN(const std::string text, files.read(from.passwords));
    realm.users = read_mosquitto_passwords(text);
  }
  if (!from.acl.empty()) {
    PH_ASSIGN(const std::string text, files.read(from.acl));
    const auto acl = read_mosquitto_acl(text);
    if (!acl) return fail(errors::malformed, from.acl + ": " + acl.error().detail);
    realm.rules = rules_for_config(*acl);
  }
  if (from.dynamic.empty()) return {};
  PH_ASSIGN(const std::string text, files.read(from.dynamic));
  auto dynamic = read_dynamic_security(text);
  if (!dynamic) return fail(errors::malformed, from.dynamic + ": " + dynamic.error().detail);
  realm.users = std::move(dynamic->users);
  realm.rules = std::move(dynamic->rules);
  if (!dynamic->fault.empty()) realm.faults.push_back(from.dynamic + ": " + dynamic->fault);
  return {};
}

void realm_table(std::string_view header, const MosquittoRealm& realm, TomlOutput& to) {
  to.table(header);
  if (!realm.name.empty()) to.key("realm", toml_text(realm.name));
}

void write_users(const MosquittoRealm& realm, TomlOutput& to) {
  const auto write = [&](const MosquittoUser& user) {
    realm_table("[[broker.user]]", realm, to);
    to.key("username", toml_text(user.name));
    to.key("password_hash", toml_text(user.hash));
    if (user.disabled) to.key("disabled", "true");
    if (!user.client_id.empty()) to.key("clientid", toml_text(user.client_id));
  };
  for (const MosquittoUser& user : realm.users)
    if (user.fault.empty())
      write(user);
    else
      to.note("the user " + toml_text(user.name) + " needs a new password (posthouse users " +
              (realm.name.empty() ? "add" : "hash") + "): " + user.fault);
  if (realm.checks_passwords() &&
      std::ranges::none_of(realm.users, [](const MosquittoUser& user) { return user.fault.empty(); })) {
    const security::PasswordHash none{.salt = std::string(security::kSaltBytes, '\0'),
                                      .digest = std::string(security::kDigestBytes, '\0')};
    write({"(nobody)", none.to_string(), {}, true});
    to.note("without any user, a client with an unknown name would count as anonymous");
  }
  for (const MosquittoUser& key : realm.keys) {
    if (!key.fault.empty()) {
      to.note("the pre-shared key of " + toml_text(key.name) + " is left out: " + key.fault);
      continue;
    }
    realm_table("[[broker.psk_identity]]", realm, to);
    to.key("identity", toml_text(key.name));
    to.key("key", toml_text(key.hash));
    if (key.hash.size() < 2 * security::kPskBytesAdvised)
      to.line("allow_short_key = true  # it can be guessed: replace it");
  }
}

void write_rule(const security::Rule& rule, const MosquittoRealm& realm, TomlOutput& to) {
  constexpr std::string_view kActions[] = {"publish", "subscribe", "all", "receive"};
  realm_table("[[broker.acl]]", realm, to);
  to.key("permission", rule.permission == security::Permission::allow ? "\"allow\"" : "\"deny\"");
  to.key("action", toml_text(kActions[static_cast<size_t>(rule.action)]));
  if (rule.username) to.key("username", toml_text(*rule.username));
  if (!rule.name_has.empty()) to.key("name_has", toml_text(rule.name_has));
  std::vector<std::string> topics;
  for (const security::TopicRule& topic : rule.topics) topics.push_back(security::to_string(topic));
  if (!topics.empty()) to.key("topics", toml_list(topics));
  if (rule.literal) to.key("literal", "true");
}

/// Removes the denied topics that earlier rules allow. They had no effect in Mosquitto either, and would be errors
/// here.
void remove_overruled(std::vector<security::Rule>& rules, security::Reads reads, TomlOutput& to) {
  security::PolicyData options;
  options.reads = reads;
  std::vector<const security::Rule*> all;
  for (const security::Rule& rule : rules) all.push_back(&rule);
  const std::vector<security::RuleFault> faults = security::lint_rules(security::Policy(options), all, SIZE_MAX);
  for (const security::RuleFault& fault : faults | std::views::reverse) {
    if (!fault.covered_by) continue;
    to.note(fault.message + "; it is left out");
    std::vector<security::TopicRule>& topics = rules[fault.rule].topics;
    if (fault.topic) topics.erase(topics.begin() + static_cast<ptrdiff_t>(*fault.topic));
    if (topics.empty()) rules.erase(rules.begin() + static_cast<ptrdiff_t>(fault.rule));
  }
}

void write_realm(const MosquittoRealm& realm, bool alone, TomlOutput& to) {
  const bool dynamic = !realm.sources.dynamic.empty(),
             restricted = dynamic || !realm.sources.acl.empty() || !realm.faults.empty();
  to.table(realm.name.empty() ? "[broker.authz]" : "[[broker.realm]]");
  if (!realm.name.empty()) to.key("name", toml_text(realm.name));
  to.line(restricted ? "default_rules = false" : "default_rules = false  # clients may subscribe to # and $SYS/#");
  if (restricted) to.key("no_match", "\"deny\"");
  if (restricted || !alone) to.key("reads", dynamic ? "\"both\"" : "\"delivery\"");
  if (restricted && realm.mounted) to.key("rules_see_mountpoint", "true");
  for (const std::string& note : realm.rules.notes) to.note(note);
  if (restricted && !dynamic)
    to.note("a shared subscription is refused if it includes a topic that the client may not read");
  if (restricted) {
    to.note("a client is refused if it may not publish its will; Mosquitto drops the will later");
    write_rule({.permission = security::Permission::deny,
                .action = security::Action::subscribe,
                .topics = {{"$queue/#"}, {"$exclusive/#"}}},
               realm, to);
    to.note("without this rule, these prefixes would subscribe to the topics behind them");
  }
  std::vector<security::Rule> rules = realm.rules.rules;
  // Without a rule, a bridge may publish its state.
  if (restricted)
    rules.push_back(
        {.permission = security::Permission::deny, .action = security::Action::publish, .topics = {{"$SYS/#"}}});
  remove_overruled(rules, dynamic ? security::Reads::both : security::Reads::delivery, to);
  for (const security::Rule& rule : rules) write_rule(rule, realm, to);
  write_users(realm, to);
}

}  // namespace

Result<size_t> find_realm(const MosquittoConfig& config, const MosquittoListener& listener, const MosquittoFiles& files,
                          std::vector<MosquittoRealm>& realms) {
  const MosquittoRealm::Sources sources = sources_of(config, listener);
  const auto place = static_cast<size_t>(std::ranges::find(realms, sources, &MosquittoRealm::sources) - realms.begin());
  if (place == realms.size()) {
    MosquittoRealm& realm = realms.emplace_back();
    realm.name = place == 0 ? "" : "realm-" + std::to_string(place + 1);
    realm.sources = sources;
    realm.faults = sources.faults;
    if (realm.faults.empty()) PH_TRY(read_sources(files, realm));
    if (!realm.faults.empty()) realm.rules = {};
  }
  realms[place].mounted = realms[place].mounted || listener.options.has("mount_point");
  return place;
}

void write_realms(const std::vector<MosquittoRealm>& realms, TomlOutput& to) {
  for (const MosquittoRealm& realm : realms) write_realm(realm, realms.size() == 1, to);
}

}  // namespace ph::migrate

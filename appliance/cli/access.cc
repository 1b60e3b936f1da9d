// The verbs that manage access to the broker: users, acl, ban. They send requests to the running node.
#include <fmt/core.h>
#include <termios.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/json.hpp>
#include <cstdio>
#include <iostream>
#include <memory>
#include <set>

#include "base/base64.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "cli/cli.h"
#include "cli/import.h"
#include "cli/node.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "core/security/saslprep.h"
#include "core/settings/units.h"
#include "io/clock.h"
#include "io/tls/crypto.h"
#include "io/upload_end.h"
#include "service/admin/access_api.h"
#include "service/admin/api_login.h"
#include "service/admin/json_text.h"
#include "service/broker/credentials.h"
#include "service/dashboard/accounts_api.h"
#include "service/dashboard/paths.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kBadInput{"cli.bad_input"};
constexpr const char* kUserNameRule = "a user name has 1 to 1024 bytes, no ':' and no control characters";
constexpr size_t kPasswordMax = 65'535;  // maximum of CONNECT

/// Values of the verbs' options. A process runs one verb.
struct AccessOptions : NodeOptions {
  std::string name, password, file;
  bool password_from_input = false, replace = false;
  std::optional<bool> superuser;
  uint32_t iterations = security::kIterationsDefault;
  std::string permission, action = "all", user, client, address, id;
  std::vector<std::string> topics, categories, names;
  std::string as, reason, until, duration;
  struct {
    std::string text;
    bool literal = false;
  } who;
};
using SharedOptions = std::shared_ptr<AccessOptions>;

/// Sends a change, and prints the response (as JSON), or a summary.
int change(const AccessOptions& o, const std::string& method, const std::string& target, const std::string& body,
           const std::string& done) {
  return print_change(o, {method, target, body}, done);
}

int list(const AccessOptions& o, std::string_view path, ToText to_text) {
  return print_answer(o, {.target = std::string(path)}, to_text);
}

// --- passwords

std::string first_line(std::istream& in) {
  std::string line;
  for (char c = 0; line.size() <= 4 * kPasswordMax && in.get(c);) {
    line += c;
    const bool utf16 = byte_order_mark(line) == ByteOrderMark::utf16le;
    if (utf16 ? line.size() % 2 == 0 && line.ends_with(std::string_view("\n\0", 2)) : c == '\n') break;
  }
  line = decode_secret(std::move(line));
  if (line.ends_with('\r')) line.pop_back();
  return line;
}

/// Reads a password twice from the terminal, without showing it.
std::optional<std::string> ask_password() {
  termios before{};
  ::tcgetattr(STDIN_FILENO, &before);
  termios silent = before;
  silent.c_lflag &= ~static_cast<tcflag_t>(ECHO);
  std::string typed[2];
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent);
  for (int i = 0; i < 2; ++i) {
    std::fputs(i ? "again: " : "password: ", stderr);
    typed[i] = first_line(std::cin);
    std::fputs("\n", stderr);
  }
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
  return typed[0] == typed[1] ? std::optional(typed[0]) : std::nullopt;
}

/// Returns the given password. If it is invalid, prints the reason and returns nullopt.
std::optional<std::string> password_of(const AccessOptions& o) {
  std::optional<std::string> password = o.password;
  if (o.password.empty()) {
    const bool terminal = !o.password_from_input && ::isatty(STDIN_FILENO);
    password = terminal ? ask_password() : std::optional(first_line(std::cin));
    if (const auto whole = std::cin.eof() ? io::check_upload_end(STDIN_FILENO) : Result<>(); !whole) {
      report_error(kInvalid, whole.error());
      return std::nullopt;
    }
  }
  if (!password || password->empty() || password->size() > kPasswordMax) {
    report_error(kInvalid, {kBadInput, password ? "a password has 1 to 65535 bytes" : "the two are not the same"});
    return std::nullopt;
  }
  return password;
}

security::User user_with(const AccessOptions& o, const std::string& password) {
  if (const auto prepared = security::saslprep(password); !prepared)
    fmt::print(stderr, "note: SCRAM has no form for this password, {}; all other ways to log in take it\n",
               prepared.error().detail);
  return broker::make_user(io::MbedCrypto(), password, o.iterations, o.superuser.value_or(false));
}

std::optional<security::User> user_of(const AccessOptions& o) {
  return password_of(o).transform([&o](const std::string& password) { return user_with(o, password); });
}

int add_user(const AccessOptions& o) {
  if (!security::username_valid(o.name)) return report_error(kInvalid, {kBadInput, kUserNameRule});
  const auto password = password_of(o);
  if (!password) return kInvalid;
  security::User user = user_with(o, *password);
  const auto request = [&] {
    return http::Request{"POST", std::string(admin::kUsersPath), admin::user_json(o.name, user)};
  };
  const auto first = try_node(o, request());
  if (first && first->status == 201) return print_outcome(o, first->body, true, "added " + o.name);
  const bool exists = first && first->status == 409;
  if (exists) {
    user.hash.salt = security::base64_decode(text_field(parse_object_or_empty(first->body), "salt")).value_or("");
    if (user.hash.salt.empty()) user = user_with(o, *password);
    user.hash.digest = broker::password_digest(io::MbedCrypto(), user.hash, *password);
  }
  int code = kDone;  // this request reports each error
  const auto answer = ask_node(o, request(), code);
  return answer ? print_outcome(o, *answer, !exists, exists ? o.name + " has this password already" : "added " + o.name)
                : code;
}

int change_password(const AccessOptions& o) {
  if (!security::username_valid(o.name)) return report_error(kInvalid, {kBadInput, kUserNameRule});
  const auto user = user_of(o);
  if (!user) return kInvalid;
  const std::string base(admin::kUsersPath);
  boost::json::object body = parse_object_or_empty(admin::user_json(o.name, *user));
  if (!o.superuser.has_value()) body.erase("is_superuser");
  return change(o, "PUT", base + "/" + http::percent_encode(o.name), admin::json_text(body), "changed " + o.name);
}

int generate_named_users(const AccessOptions& o) {
  std::set<std::string_view> seen;
  for (const std::string& name : o.names) {
    if (!security::username_valid(name))
      return report_error(kInvalid, {kBadInput, fmt::format("'{}': {}", printable(name), kUserNameRule)});
    if (const auto prepared = security::saslprep(name); !prepared || *prepared != name)
      return report_error(kInvalid, {kBadInput, "'" + printable(name) + "' is not in the form of RFC 4013"});
    if (!seen.insert(name).second) return report_error(kInvalid, {kBadInput, name + " is given twice"});
  }
  return generate_users(o, o.names, o.replace);
}

// --- rules and bans

int add_rule(const AccessOptions& o) {
  security::Rule rule;
  rule.permission = o.permission == "allow" ? security::Permission::allow : security::Permission::deny;
  rule.action = o.action == "publish"     ? security::Action::publish
                : o.action == "subscribe" ? security::Action::subscribe
                                          : security::Action::all;
  if (!o.user.empty()) rule.username = o.user;
  if (!o.client.empty()) rule.client_id = o.client;
  if (!o.address.empty()) rule.address = security::parse_network(o.address);
  if (!o.address.empty() && !rule.address)
    return report_error(kInvalid, {kBadInput, o.address + " is no address or network, as in 10.0.0.0/8"});
  for (const std::string& t : o.topics) {
    auto topic = security::parse_topic_rule(t);
    if (!topic)
      return report_error(kInvalid,
                          {kBadInput, fmt::format("'{}' is not a valid topic filter: {}", t, filter_fault(t))});
    rule.topics.push_back(std::move(*topic));
  }
  return append_rule(o, rule);
}

/// EMQX's names, and shorter ones.
std::optional<security::BanBy> ban_kind(const std::string& text) {
  static const std::pair<std::string_view, security::BanBy> kShort[] = {{"client", security::BanBy::client_id},
                                                                        {"user", security::BanBy::username}};
  for (const auto& [name, by] : kShort)
    if (name == text) return by;
  return security::ban_by(text);
}

int add_ban(const AccessOptions& o) {
  security::Ban ban;
  const auto by = ban_kind(o.as);
  if (!by)
    return report_error(kInvalid, {kBadInput, "'" + o.as +
                                                  "': by client, user, address, network, clientid_mask or "
                                                  "username_mask"});
  ban.by = *by;
  ban.who = o.who.text;
  ban.reason = o.reason;
  ban.author = "cli";
  if (!o.until.empty()) ban.until = admin::parse_rfc3339(o.until);
  if (!o.until.empty() && !ban.until)
    return report_error(kInvalid, {kBadInput, "'" + o.until + "' is no time like 2026-11-30T09:00:00Z"});
  if (!o.duration.empty()) {
    const auto span = settings::parse_duration(o.duration);
    if (!span) return report_error(kInvalid, {kBadInput, "--for: " + span.error()});
    ban.until = io::wall_now() + std::chrono::duration_cast<std::chrono::milliseconds>(*span) + 1s;
  }
  if (const std::string wrong = check_ban(ban); !wrong.empty())
    return report_error(kInvalid, {kBadInput, o.who.text + ": " + wrong});
  int code = kDone;
  const std::string asked = admin::ban_json(ban, o.who.literal);
  const auto answer = ask_node(o, {"POST", std::string(admin::kBannedPath), asked}, code);
  if (!answer) return code;
  const std::string until = text_field(parse_object_or_empty(*answer), "until");
  const bool longer = until != text_field(parse_object_or_empty(asked), "until");
  return print_done(o, *answer,
                    longer ? fmt::format("{} stays banned until {}; `ban remove` ends that ban", ban.who, until)
                           : "banned " + ban.who);
}

int remove_ban(const AccessOptions& o) {
  const auto by = ban_kind(o.as);
  if (!by) return report_error(kInvalid, {kBadInput, "'" + o.as + "' is nothing to ban by"});
  return change(
      o, "DELETE",
      std::string(admin::kBannedPath) + "/" + std::string(security::name(*by)) + "/" + http::percent_encode(o.who.text),
      {}, "removed the ban of " + o.who.text);
}

// --- the verbs

CLI::App* verb(CLI::App& under, const SharedOptions& o, const std::string& name, const std::string& what, int& code,
               std::function<int(const AccessOptions&)> act) {
  return add_node_verb(under, o, code, name.c_str(), what.c_str(), std::move(act));
}

/// Adds the verb that removes one item, with its aliases.
CLI::App* removal_verb(CLI::App& under, const SharedOptions& o, const std::string& what, int& code,
                       std::function<int(const AccessOptions&)> act) {
  return verb(under, o, "remove", what, code, std::move(act))->alias("rm")->alias("del");
}

void with_password(CLI::App* sub, const SharedOptions& o) {
  sub->add_option(
      "-p,--password", o->password,
      "password; other users of this machine can see it, so leave it out: then it is read from the terminal");
  sub->add_flag("--stdin", o->password_from_input, "read the password from the first line of standard input");
  sub->add_option("--iterations", o->iterations, "iterations of PBKDF2")
      ->check(CLI::Range(uint32_t{1}, security::kIterationsMax))
      ->capture_default_str();
}

void add_users(CLI::App& app, const SharedOptions& o, int& code) {
  CLI::App* users = app.add_subcommand("users", "manage users of the MQTT broker; changes take effect immediately");
  users->require_subcommand(1);
  verb(*users, o, "list", "list all users, also those of the configuration", code,
       [](const AccessOptions& x) { return list(x, admin::kUsersPath, admin::users_text); });
  auto* add = verb(*users, o, "add", "add a user", code, add_user);
  auto* passwd =
      verb(*users, o, "passwd", "change the password of a user; its clients are disconnected", code, change_password);
  for (CLI::App* sub : {add, passwd}) {
    sub->add_option("NAME", o->name, "user name")->required();
    with_password(sub, o);
    sub->add_flag_callback("--superuser", [o] { o->superuser = true; }, "bypass all ACL rules");
  }
  passwd
      ->add_flag_callback(
          "--no-superuser", [o] { o->superuser = false; },
          "apply the ACL rules again; without either flag, the user stays as it is")
      ->excludes("--superuser");
  auto* generate =
      verb(*users, o, "generate", "add users with random secrets for fast logins, and print NAME:SECRET once", code,
           generate_named_users);
  generate->add_option("NAME", o->names, "user names")->required();
  generate->add_flag("--replace", o->replace, "also replace existing users; their clients are disconnected");
  const auto remove = [](const AccessOptions& x) {
    return change(x, "DELETE", std::string(admin::kUsersPath) + "/" + http::percent_encode(x.name), {},
                  "removed " + x.name);
  };
  removal_verb(*users, o, "remove a user; its clients are disconnected", code, remove)
      ->add_option("NAME", o->name, "user name")
      ->required();
  verb(*users, o, "import", "add or replace the users of a Mosquitto password file, or of EMQX's CSV or JSON", code,
       [](const AccessOptions& x) { return import_users(x, x.file); })
      ->add_option("FILE", o->file, "file of at most 64 MiB, - for standard input")
      ->required();
  CLI::App* hash =
      users->add_subcommand("hash", "print the hash of a password, for password_hash in the configuration");
  with_password(hash, o);
  hash->add_flag("--json", o->json, "print JSON");
  hash->callback([o, &code] {
    const auto user = user_of(*o);
    code = user ? kDone : kInvalid;
    if (user) print_done(*o, fmt::format(R"({{"hash":"{}"}})", user->hash.to_string()), user->hash.to_string());
  });
}

void add_acl(CLI::App& app, const SharedOptions& o, int& code) {
  CLI::App* acl = app.add_subcommand(
      "acl", "manage ACL rules; rules added here are evaluated after those of the configuration file");
  acl->require_subcommand(1);
  verb(*acl, o, "list", "list all rules in the order of their evaluation", code,
       [](const AccessOptions& x) { return list(x, admin::kRulesPath, admin::rules_text); });
  auto* add = verb(*acl, o, "add", "add a rule; without TOPIC it applies to all topics", code, add_rule);
  add->add_option("PERMISSION", o->permission, "allow or deny")->required()->check(CLI::IsMember({"allow", "deny"}));
  add->add_option("TOPIC", o->topics,
                  "topic filters; 'eq a/#' matches only this filter; %c and %u are the client id and the user name");
  add->add_option("--action", o->action, "what the rule is about")
      ->check(CLI::IsMember({"publish", "subscribe", "all"}))
      ->capture_default_str();
  // An unset variable of a script must not make the rule apply to all clients.
  const auto filled = [](const std::string& text) { return std::string(text.empty() ? "it is empty" : ""); };
  add->add_option("--user", o->user, "only for this user")->check(filled);
  add->add_option("--client", o->client, "only for this client id")->check(filled);
  add->add_option("--address", o->address, "only for this address or network")->check(filled);
  CLI::App* import = verb(*acl, o, "import", "add the rules of a Mosquitto ACL file", code,
                          [](const AccessOptions& x) { return import_rules(x, x.file); });
  import->add_option("FILE", o->file, "ACL file of at most 64 MiB, - for standard input")->required();
  import->footer(
      "Mosquitto denies what no rule allows. For the same, set `no_match = \"deny\"` and `reads = \"delivery\"` in "
      "[broker.authz].");
  const auto remove = [](const AccessOptions& x) {
    return change(x, "DELETE", std::string(admin::kRulesPath) + "/" + http::percent_encode(x.id), {},
                  "removed rule " + x.id);
  };
  removal_verb(*acl, o, "remove a rule", code, remove)
      ->add_option("ID", o->id, "number of the rule, as `acl list` shows it")
      ->required();
}

void add_ban_verbs(CLI::App& app, const SharedOptions& o, int& code) {
  CLI::App* ban = app.add_subcommand("ban", "ban clients; connected ones are disconnected");
  ban->require_subcommand(1);
  verb(*ban, o, "list", "list the bans", code,
       [](const AccessOptions& x) { return list(x, admin::kBannedPath, admin::banned_text); });
  auto* add = verb(*ban, o, "add", "ban clients by id, user, address or network", code, add_ban);
  auto* remove = removal_verb(*ban, o, "end a ban", code, remove_ban);
  for (CLI::App* sub : {add, remove}) {
    sub->add_option("KIND", o->as, "client, user, address, network, clientid_mask or username_mask")->required();
    sub->add_option("VALUE", o->who.text, "client id, user name, address or network; in a pattern, * matches any text")
        ->required();
  }
  add->add_option("--reason", o->reason, "free text, shown in `ban list`");
  add->add_flag("--literal", o->who.literal, "the name really has a *, a space at its end, or an invisible character");
  auto* until = add->add_option("--until", o->until, "end of the ban, such as 2026-11-30T09:00:00Z; default: none");
  add->add_option("--for", o->duration, "duration of the ban, such as 10m or 2h")->excludes(until);
}

/// Prints the secret of the new key. The node does not keep it.
int add_api_key(const AccessOptions& o) {
  boost::json::object body = parse_object_or_empty(admin::api_key_json(o.name, o.permission, o.reason, o.categories));
  if (o.password_from_input) body["api_secret"] = first_line(std::cin);
  int code = kDone;
  const auto answer = ask_node(o, {"POST", std::string(admin::kApiKeysPath), admin::json_text(body)}, code);
  return answer ? print_done(o, *answer, admin::api_secret(*answer)) : code;
}

void add_api_key_verbs(CLI::App& app, const SharedOptions& o, int& code) {
  CLI::App* keys = app.add_subcommand("api-keys", "manage keys with which programs use the HTTP API over the network");
  keys->require_subcommand(1);
  verb(*keys, o, "list", "list all keys, without their secrets", code,
       [](const AccessOptions& x) { return list(x, admin::kApiKeysPath, admin::api_keys_text); });
  auto* add = verb(*keys, o, "add", "add a key and print its secret, which is not shown again", code, add_api_key);
  add->add_option("--role", o->permission, "administrator, viewer or consumer")
      ->check(CLI::IsMember({"administrator", "viewer", "consumer"}))
      ->default_str("viewer");
  add->add_option("--category", o->categories, "pattern for categories that a consumer may read; may be repeated")
      ->allow_extra_args(false);
  add->add_option("--reason", o->reason, "free text, shown in `api-keys list`");
  add->add_flag("--stdin", o->password_from_input, "take the secret that another node has made from standard input");
  const auto remove = [](const AccessOptions& x) {
    return change(x, "DELETE", std::string(admin::kApiKeysPath) + "/" + http::percent_encode(x.name), {},
                  "removed " + x.name);
  };
  for (CLI::App* sub : {add, removal_verb(*keys, o, "remove a key", code, remove)})
    sub->add_option("NAME", o->name, "name of the key")->required();
}

std::string account_target(const AccessOptions& o) {
  return std::string(dashboard::kAccountsPath) + "/" + http::percent_encode(o.name);
}

int put_account(const AccessOptions& o, bool fresh) {
  const auto password = password_of(o);
  if (!password) return kInvalid;
  boost::json::object body{{"password", *password}};
  if (!fresh) return change(o, "PUT", account_target(o), admin::json_text(body), "changed " + o.name);
  body["username"] = o.name;
  body["role"] = o.permission;
  return change(o, "POST", std::string(dashboard::kAccountsPath), admin::json_text(body), "added " + o.name);
}

void add_account_verbs(CLI::App& app, const SharedOptions& o, int& code) {
  CLI::App* accounts = app.add_subcommand("accounts", "manage the accounts with which people log in to the dashboard");
  accounts->require_subcommand(1);
  verb(*accounts, o, "list", "list all accounts", code,
       [](const AccessOptions& x) { return list(x, dashboard::kAccountsPath, dashboard::accounts_text); });
  auto* add = verb(*accounts, o, "add", "add an account; the first one must be an administrator", code,
                   [](const AccessOptions& x) { return put_account(x, true); });
  add->add_option("--role", o->permission, "administrator or viewer")
      ->required()
      ->check(CLI::IsMember({"administrator", "viewer"}));
  auto* passwd = verb(*accounts, o, "passwd", "set a password without the old one; the account's sessions end", code,
                      [](const AccessOptions& x) { return put_account(x, false); });
  for (CLI::App* sub : {add, passwd})
    sub->add_flag("--stdin", o->password_from_input, "read the password from the first line of standard input");
  const auto remove = [](const AccessOptions& x) {
    return change(x, "DELETE", account_target(x), {}, "removed " + x.name);
  };
  for (CLI::App* sub : {add, passwd, removal_verb(*accounts, o, "remove an account; its sessions end", code, remove)})
    sub->add_option("NAME", o->name, "name of the account")->required();
}

}  // namespace

void add_access_verbs(CLI::App& app, int& code) {
  const auto options = std::make_shared<AccessOptions>();
  add_users(app, options, code);
  add_acl(app, options, code);
  add_ban_verbs(app, options, code);
  add_api_key_verbs(app, options, code);
  add_account_verbs(app, options, code);
}

}  // namespace ph::cli

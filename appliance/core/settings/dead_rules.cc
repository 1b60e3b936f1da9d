#include "core/settings/dead_rules.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/base64.h"
#include "base/mask.h"
#include "core/security/lint.h"
#include "core/settings/at.h"
#include "core/settings/auth_methods.h"
#include "core/settings/dead_topics.h"
#include "core/settings/key.h"
#include "core/settings/tree.h"
#include "core/settings/written_secrets.h"

namespace ph::settings {
namespace {

uint32_t line_of(const At& row) {
  return row.place("").line;
}

void check_stray_characters(const Value& root, Diagnostics& out) {
  constexpr std::string_view kMatchedKeys[] = {"agent.category.match",
                                               "agent.exclude",
                                               "agent.directory.exclude",
                                               "input.token.categories",
                                               "receiver.category.match",
                                               "receiver.peer.name",
                                               "receiver.peer.categories",
                                               "receiver.peer.topics",
                                               "receiver.peer.relays",
                                               "receiver.peer.commands",
                                               "receiver.peer.relay_commands",
                                               "receiver.peer.send_commands",
                                               "route.categories",
                                               "route.topics"};
  for_each_string(root, {}, [&](const std::string& key, const Value& string) {
    if (std::ranges::count(kMatchedKeys, key) == 0) return;
    if (const std::string stray = security::stray_character(string.text); !stray.empty())
      out.unsafe(string.place, fmt::format("`{}`: {} has {}", key, in_quotes(string.text.substr(0, 80)), stray),
                 "remove it; if the name really has it, put a wildcard in its place");
  });
}

/// An empty text is what a template makes of a variable that is not set. Without the key, there is no restriction.
void check_empty_restrictions(const Value& root, Diagnostics& out) {
  constexpr std::string_view kKeys[] = {"broker.jwt.issuer",
                                        "broker.user.clientid",
                                        "broker.acl.name_has",
                                        "listener.clientid_prefix",
                                        "listener.mountpoint",
                                        "listener.realm",
                                        "listener.crl",
                                        "listener.ca",
                                        "tls.crl"};
  for_each_string(root, {}, [&](const std::string& key, const Value& string) {
    if (string.text.empty() && std::ranges::count(kKeys, key) > 0)
      out.unsafe(string.place, fmt::format("`{}` is empty, so it restricts nothing", key),
                 "write its value, or remove the key");
  });
}

/// With a placeholder that does not exist, all clients would share the topics that should keep them apart.
void check_placeholders(const Value& root, Diagnostics& out) {
  for_each_string(root, {}, [&](const std::string& key, const Value& string) {
    if (key != "listener.mountpoint" && key != "broker.rewrite.to") return;
    if (const std::string what = security::unknown_placeholder(string.text, {"%c", "%u"}); !what.empty())
      out.unsafe(string.place, fmt::format("`{}` has {}, so it is the same for all clients", key, what),
                 "write %c for the client id, or %u for the user name");
  });
}

/// `unverified` accepts each name, but only where anonymous clients are allowed.
void check_methods(const At& at, std::string_view key, const std::vector<AuthMethod>& methods, bool anonymous,
                   Diagnostics& out) {
  const auto unverified = std::ranges::find(methods, AuthMethod::unverified);
  if (unverified == methods.end()) return;
  const Place place = at.item(key, static_cast<size_t>(unverified - methods.begin()));
  if (!anonymous)
    out.unsafe(place, "\"unverified\" has no effect in a listener that refuses anonymous clients",
               "remove it, or write `allow_anonymous = true` in the listener");
  else if (unverified + 1 != methods.end())
    out.unsafe(place,
               fmt::format("\"unverified\" accepts each user name, so \"{}\" behind it protects none",
                           kAuthMethodNames[static_cast<size_t>(unverified[1])]),
               "move \"unverified\" to the end, or remove it");
}

void check_logins(const At& file, const Settings& settings, Diagnostics& out) {
  const Access& access = settings.broker.access;
  bool anonymous = settings.cluster.enabled() || settings.listeners.empty();  // other nodes have further listeners
  for (size_t i = 0; i < settings.listeners.size(); ++i) {
    const Listener& listener = settings.listeners[i];
    const bool open = listener.allow_anonymous.value_or(false);
    if (listener.authn) check_methods(file.row("listener", i), "authn", *listener.authn, open, out);
    anonymous = anonymous || open;
  }
  check_methods(file.inner("broker").inner("authn"), "order", access.authn.order, anonymous, out);
  if (!access.jwt) return;
  const std::string& text = access.jwt->secret;
  const WrittenSecret secret{text, file.inner("broker").inner("jwt").place("secret"), "`broker.jwt.secret`",
                             "`secret_file`"};
  if (!report_reference(secret, out))
    report_short(secret, access.jwt->secret_base64 ? security::base64_decode(text).value_or("").size() : text.size(),
                 out);
}

/// A user of the file restricts the one of a password file only if their names are equal.
void check_restricted_users(const At& broker, const Access& access, Diagnostics& out) {
  for (size_t i = 0; i < access.users.size(); ++i) {
    const AccessUser& user = access.users[i];
    if (const std::string stray = security::stray_character(user.username); user.disabled && !stray.empty())
      out.unsafe(broker.row("user", i).place("username"),
                 fmt::format("the disabled user {} has {}", in_quotes(user.username.substr(0, 80)), stray),
                 "remove it, or the table");
  }
}

void check_rules_of(const At& broker, const Access& access, const Authz& authz, const std::string& realm,
                    Diagnostics& out) {
  std::vector<const security::Rule*> rules;
  for (const security::Rule& rule : access.rules)
    if (rule.realm == realm) rules.push_back(&rule);
  if (rules.empty()) return;
  security::PolicyData data;
  static_cast<security::PolicyOptions&>(data) = policy_options(access, authz);
  for (const AccessUser& user : access.users)
    if (user.realm == realm) data.users.emplace(user.username, security::User{user.hash, {}, user.superuser});
  const auto row = [&](size_t i) { return broker.row("acl", static_cast<size_t>(rules[i] - access.rules.data())); };
  for (security::RuleFault& fault : security::lint_rules(security::Policy(data), rules, Diagnostics::kMax)) {
    if (fault.covered_by) fault.remedy += fmt::format(", at line {}", line_of(row(*fault.covered_by)));
    out.unsafe(fault.topic ? row(fault.rule).item("topics", *fault.topic) : row(fault.rule).place(""),
               std::move(fault.message), std::move(fault.remedy));
  }
}

void check_acl(const At& broker, const Settings& settings, Diagnostics& out) {
  const Access& access = settings.broker.access;
  check_restricted_users(broker, access, out);
  check_rules_of(broker, access, access.authz, {}, out);
  for (size_t i = 0; i < access.realms.size(); ++i) {
    const Realm& realm = access.realms[i];
    check_rules_of(broker, access, realm, realm.name, out);
    // In a cluster, the listener may exist only on other nodes.
    if (!settings.cluster.enabled() && !settings.listeners.empty() &&
        std::ranges::count(settings.listeners, realm.name, &Listener::realm) == 0)
      out.unsafe(broker.row("realm", i).place("name"),
                 "the users and rules of the realm " + in_quotes(realm.name) + " apply to no listener",
                 "write `realm = " + in_quotes(realm.name) + "` in its [[listener]], or remove the realm");
  }
}

void check_peer_tables(const At& receiver, const std::vector<Peer>& peers, Diagnostics& out) {
  for (size_t i = 0; i < peers.size(); ++i) {
    const Peer& peer = peers[i];
    const At row = receiver.row("peer", i);
    for (const std::string& what :
         {security::foreign_pattern(peer.name, true), security::unknown_placeholder(peer.name)})
      if (!what.empty())
        out.unsafe(row.place("name"), fmt::format("the peer {} has {}", in_quotes(peer.name.substr(0, 80)), what),
                   "write a table for each name, or * for any characters");
    for (const char* key : {"categories", "topics"})
      if (const Value* list = row.value(key); list && list->is(Value::Kind::array) && list->items.empty())
        out.unsafe(list->place,
                   fmt::format("`{}` of the peer {} is empty, which permits all", key, in_quotes(peer.name)),
                   "list what the peer may send, or remove the key");
    const auto before = peers.begin() + static_cast<ptrdiff_t>(i);
    const auto first =
        std::find_if(peers.begin(), before, [&](const Peer& p) { return mask_matches(p.name, peer.name); });
    if (first == before) continue;
    // Wherever it stands, a table binds its node id, and admits a certificate without a role that "*" does not name.
    const bool names = !peer.node_id.empty() || (first->name == "*" && peer.name != "*");
    if (names && peer == Peer{.name = peer.name, .node_id = peer.node_id}) continue;
    out.unsafe(row.place("name"),
               fmt::format("the [[receiver.peer]] for {} never applies, because the one for {} matches first",
                           in_quotes(peer.name), in_quotes(first->name)),
               fmt::format("put its keys into the table at line {}{}",
                           line_of(receiver.row("peer", static_cast<size_t>(first - peers.begin()))),
                           first->name == peer.name ? "" : ", or move it before that table"));
  }
}

template <class Row>
void check_category_tables(const At& parent, std::string_view name, const std::vector<Row>& rows, Diagnostics& out) {
  for (size_t i = 0; i < rows.size(); ++i) {
    const auto before = rows.begin() + static_cast<ptrdiff_t>(i);
    const auto first_for = [&](const std::string& mask) {
      return std::find_if(rows.begin(), before, [&](const Row& earlier) {
        return std::ranges::any_of(earlier.match, [&](const std::string& wide) { return mask_matches(wide, mask); });
      });
    };
    const std::vector<std::string>& masks = rows[i].match;
    if (masks.empty() || std::ranges::any_of(masks, [&](const std::string& mask) { return first_for(mask) == before; }))
      continue;
    out.unsafe(
        parent.row("category", i).place("match"),
        fmt::format("the [[{}.category]] for {} never applies, because an earlier one matches first", name,
                    in_quotes(masks.front())),
        fmt::format("put its keys into the table at line {}, or move it before that table",
                    line_of(parent.row("category", static_cast<size_t>(first_for(masks.front()) - rows.begin())))));
  }
}

/// Clients send a certificate only if the listener asks for one.
void check_client_certificates(const At& row, const Listener& listener, Diagnostics& out) {
  if (!listener.tls || listener.client_certificate != ClientCertificate::none) return;
  for (const auto& [key, set] :
       {std::pair("crl", !listener.crl.empty()), {"certificate_as", listener.certificate_as != CertificateAs::none}})
    if (set)
      out.unsafe(row.place(key),
                 fmt::format("`{}` of listener {} has no effect with `client_certificate = \"none\"`", key,
                             in_quotes(listener.name)),
                 "write `client_certificate = \"required\"`, or remove the key");
}

}  // namespace

void check_dead_rules(const Value& root, const Settings& settings, Diagnostics& out) {
  const At file{&root};
  check_stray_characters(root, out);
  check_empty_restrictions(root, out);
  check_placeholders(root, out);
  check_logins(file, settings, out);
  check_acl(file.inner("broker"), settings, out);
  check_dead_topics(file.inner("broker"), settings, out);
  if (settings.agent) check_category_tables(file.inner("agent"), "agent", settings.agent->categories, out);
  if (settings.receiver) {
    check_peer_tables(file.inner("receiver"), settings.receiver->peers, out);
    check_category_tables(file.inner("receiver"), "receiver", settings.receiver->categories, out);
  }
  for (size_t i = 0; i < settings.listeners.size(); ++i)
    check_client_certificates(file.row("listener", i), settings.listeners[i], out);
}

}  // namespace ph::settings

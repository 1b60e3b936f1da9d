#include "core/settings/access.h"

#include <algorithm>
#include <set>

#include "base/base64.h"
#include "core/security/lint.h"
#include "core/security/psk.h"
#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/auth_methods.h"
#include "core/settings/key.h"
#include "core/settings/rows.h"
#include "core/settings/server_url.h"

namespace ph::settings {
namespace {

using security::Permission;
using security::Rule;

template <class Row>
Key<Row> realm_key(std::string Row::* member) {
  return text("realm", member, "Name of a [[broker.realm]]. Default: for the listeners without a realm.")
      .like("\"plant\"");
}

const Table<Authn>& authn_table() {
  static const Table<Authn> table(
      "broker.authn", false, "Authentication of MQTT clients.",
      {
          methods_key<Authn>(
              "order", &Authn::order,
              "Order of authentication methods. The first method that has an entry for the client "
              "decides. A client without an entry in any method is refused, unless it sends no "
              "credentials and its listener allows anonymous clients. unverified: accepts each user name "
              "without a password, as an open listener of Mosquitto does; the rules of this name apply."),
          text("password_file", &Authn::password_file,
               "File of users in the format of mosquitto_passwd, one \"user:hash\" per line. Read at "
               "start and at each reload.")
              .like("\"/etc/mosquitto/passwd\""),
      });
  return table;
}

const Table<Psk>& psk_table() {
  static const Table<Psk> table("broker.psk", false, "Pre-shared keys for listeners with psk = true.",
                                {
                                    text("file", &Psk::file,
                                         "File of identities and keys in the format of Mosquitto's psk_file, one "
                                         "\"identity:hexadecimal key\" per line. SIGHUP reads it again.")
                                        .needed()
                                        .like("\"/etc/posthouse/psk\""),
                                });
  return table;
}

const Table<PskIdentity>& psk_identity_table() {
  static const Table<PskIdentity> table(
      "broker.psk_identity", true, "One pre-shared key. Takes precedence over the same identity in broker.psk.file.",
      {
          Key<PskIdentity>{"identity", "string", "", "Identity that the client sends. It becomes the user name.",
                           [](PskIdentity& row, const Value& v, const Field& f) {
                             if (!f.expect(v, Value::Kind::string, "a string")) return;
                             row.identity = v.text;
                             if (!security::psk_identity_valid(v.text))
                               f.error(v.place, f.name() + " is no identity: 1 to " +
                                                    std::to_string(security::kPskIdentityMax) +
                                                    " bytes without ':' and control characters");
                           },
                           shown(&PskIdentity::identity), "\"meter-17\"", true},
          Key<PskIdentity>{"key", "string", "", "Key of up to 32 bytes, in hexadecimal.",
                           [](PskIdentity& row, const Value& v, const Field& f) {
                             if (!f.expect(v, Value::Kind::string, "a string of hexadecimal digits")) return;
                             auto key = security::parse_psk_key(v.text);
                             if (!key) return f.error(v.place, f.name() + ": " + key.error().detail);
                             row.key = std::move(*key);
                           },
                           shown(&PskIdentity::key), "\"4f1c0e6b4a0f1d7a9c7e0d5b3a2f8e61\"", true}
              .secret(),
          flag("allow_short_key", &PskIdentity::allow_short_key,
               "Accept a key of less than 16 bytes, which can be guessed from a recorded handshake."),
          realm_key(&PskIdentity::realm),
      });
  return table;
}

Key<Jwt> jwks_url_key() {
  Key<Jwt> key =
      text("jwks_url", &Jwt::jwks_url,
           "URL of a JSON Web Key Set. The node stores the last set, and uses it while the server is unreachable.")
          .like("\"https://login.example/.well-known/jwks.json\"");
  key.show = [](const Jwt& jwt) {
    return jwt.jwks_url.empty() ? std::string() : in_quotes(without_query(jwt.jwks_url));
  };
  return key;
}

const Table<Jwt>& jwt_table() {
  static const Table<Jwt> table(
      "broker.jwt", false,
      "Accepts JSON Web Tokens (HS256, HS384, HS512, RS256, ES256) as passwords. A client is "
      "disconnected when its token expires. The claim `acl` may contain rules for the client: "
      "{\"pub\": [...], \"sub\": [...], \"all\": [...]}, which denies all other topics, or a list of rules.",
      {
          text("secret", &Jwt::secret, "Secret for HS256, HS384 and HS512, of at least 16 bytes.")
              .secret()
              .like("\"correct horse battery staple\""),
          flag("secret_base64_encoded", &Jwt::secret_base64, "The secret is encoded in base64."),
          text("secret_file", &Jwt::secret_file, "File with the secret. A newline at the end is ignored.")
              .like("\"/etc/posthouse/jwt.secret\""),
          text("public_key_file", &Jwt::public_key_file, "PEM file with an RSA or P-256 public key.")
              .like("\"/etc/posthouse/jwt.pem\""),
          text("jwks_file", &Jwt::jwks_file, "File with a JSON Web Key Set.").like("\"/etc/posthouse/jwks.json\""),
          jwks_url_key(),
          text("jwks_ca", &Jwt::jwks_ca, "With https: file with the certificates of trusted authorities (PEM)."),
          duration<Jwt, Duration>(
              "jwks_refresh", &Jwt::jwks_refresh, 1s, std::chrono::hours(24),
              "Interval at which jwks_url is read. Clients whose key has left the set are disconnected."),
          text("audience", &Jwt::audience,
               "Accept only tokens that have this value in the claim `aud`. Required, unless `no_audience` is set.")
              .like("\"mqtt\""),
          flag("no_audience", &Jwt::no_audience, "The tokens have no claim `aud`. A token with one is refused."),
          text("issuer", &Jwt::issuer, "Accept only tokens whose claim `iss` is this value.")
              .like("\"https://login.example/\""),
          text("username_claim", &Jwt::username_claim,
               "Claim that contains the user name. If it is missing, `sub` is used."),
          text("acl_claim_name", &Jwt::acl_claim_name, "Claim that contains the rules."),
      });
  return table;
}

template <class Row>
Key<Row> url_key(std::string example) {
  return {"url",
          "string",
          "",
          "URL of the server: http://host:port/path or https://host:port/path.",
          [](Row& row, const Value& v, const Field& f) {
            if (!f.expect(v, Value::Kind::string, "a string")) return;
            row.url = v.text;
            const auto url = parse_server_url(v.text, {"http", "https"});
            if (!url) return f.error(v.place, f.name() + ": " + url.error());
            row.tls = url->tls();
            row.path = url->path;
            row.address = url->address;
          },
          [](const Row& row) { return row.url.empty() ? std::string() : in_quotes(without_query(row.url)); },
          std::move(example),
          true};
}

/// Returns the keys that all HTTP servers have.
template <class Row>
std::vector<Key<Row>> server_keys(std::string example, std::string_view full) {
  return {
      url_key<Row>(std::move(example)),
      Key<Row>{"ca", "string", "",
               "With https: file with the certificates of trusted authorities (PEM). SIGHUP reads it "
               "again.",
               [](Row& row, const Value& v, const Field& f) {
                 if (f.expect(v, Value::Kind::string, "a string")) row.ca = v.text;
               },
               [](const Row& row) { return in_quotes(row.ca); }, "", false},
      flag<Row, bool>("insecure_plain", &HttpServer::insecure_plain, "Allow http:// for a server on another machine."),
      Key<Row>{"request_timeout", "duration", "100ms .. 60s", "Timeout for the complete response.",
               [](Row& row, const Value& v, const Field& f) {
                 if (auto d = read_duration(v, f, 100ms, 60s)) row.request_timeout = *d;
               },
               [](const Row& row) { return in_quotes(format_duration(row.request_timeout)); }, "", false},
      Key<Row>{"requests_max", "integer", "1 .. 10000", full,
               [](Row& row, const Value& v, const Field& f) {
                 if (auto n = read_integer(v, f, 1, 10'000)) row.requests_max = static_cast<uint32_t>(*n);
               },
               [](const Row& row) { return std::to_string(row.requests_max); }, "", false},
  };
}

const Table<HttpAuthn>& http_table() {
  static const Table<HttpAuthn> table(
      "broker.http", false,
      "Authenticates clients at an HTTP server: POST with {clientid, username, password, "
      "peerhost}. The server responds with {\"result\": \"allow\", \"deny\" or \"ignore\", "
      "\"is_superuser\": false, \"acl\": as in a token}, or with 204 for allow. No response counts "
      "as ignore; if no other method has an entry for the client, it is refused with \"server "
      "unavailable\".",
      server_keys<HttpAuthn>("\"http://127.0.0.1:8080/mqtt/auth\"",
                             "Maximum number of concurrent requests of each worker. One client address can use half of "
                             "them. Further clients are refused as \"server busy\"."));
  return table;
}

const Table<HttpAuthz>& http_authz_table() {
  static const Table<HttpAuthz> table(
      "broker.http_authz", false,
      "Authorizes requests that match no rule at an HTTP server, before the default rules: POST "
      "with {clientid, username, peerhost, action: \"publish\" or \"subscribe\", topic, qos, "
      "retain}. The server responds with {\"result\": \"allow\", \"deny\" or \"ignore\"}, or with 204 "
      "for allow. Further packets of the client wait for the response.",
      [] {
        auto keys =
            server_keys<HttpAuthz>("\"https://auth.example/mqtt/acl\"",
                                   "Maximum number of concurrent requests of each worker. Further requests wait.");
        keys.push_back(duration<HttpAuthz, Duration>("cache_ttl", &HttpAuthz::cache_ttl, 0s, std::chrono::hours(24),
                                                     "How long a response is cached for its client. 0s: no cache."));
        keys.push_back(integer<HttpAuthz, uint32_t>("cache_max", &HttpAuthz::cache_max, 1, 10'000,
                                                    "Maximum number of cached responses of each client."));
        keys.push_back(choice<HttpAuthz, OnFailure, OnFailure>(
            "on_failure", &HttpAuthz::on_failure, {{"deny", OnFailure::deny}, {"ignore", OnFailure::ignore}},
            "Result if the server sends no valid response. ignore: broker.authz applies."));
        return keys;
      }());
  return table;
}

const Table<AccessUser>& user_table() {
  static const Table<AccessUser> table(
      "broker.user", true,
      "A user. `posthouse users add` adds users without a restart; they take precedence over a "
      "user of the same name here.",
      {
          Key<AccessUser>{"username", "string", "", "User name in CONNECT.",
                          [](AccessUser& row, const Value& v, const Field& f) {
                            if (!f.expect(v, Value::Kind::string, "a string")) return;
                            row.username = v.text;
                            if (!security::username_valid(v.text))
                              f.error(v.place, f.name() + " is no user name: 1 to " +
                                                   std::to_string(security::kUsernameMax) +
                                                   " bytes without ':' and control characters");
                          },
                          shown(&AccessUser::username), "\"meter-17\"", true},
          Key<AccessUser>{"password_hash", "string", "",
                          "Hash of the password, from `posthouse users hash` or mosquitto_passwd, or of bcrypt.",
                          [](AccessUser& row, const Value& v, const Field& f) {
                            if (!f.expect(v, Value::Kind::string, "a string")) return;
                            auto hash = security::parse_password_hash(v.text);
                            if (hash)
                              row.hash = std::move(*hash);
                            else
                              f.error(v.place, f.name() + ": " + hash.error().detail,
                                      "`posthouse users hash` makes one");
                          },
                          shown(&AccessUser::username),
                          "\"$7$101$o4dgZgVJerBsRgyn$/"
                          "cfFqlOl85wtP8VWDyV5o1lNf0y9E83Si+VVwAwEyetTnmFqcVmNdhEhtz7MGpApT1q5mJ3LCKiDr7mkoRdTXg==\"",
                          true}
              .secret(),
          flag("is_superuser", &AccessUser::superuser, "Allow everything without evaluating rules."),
          flag("disabled", &AccessUser::disabled, "Refuse each login with this user name, by any method."),
          text("clientid", &AccessUser::client_id, "Refuse the user with any other client id.").like("\"meter-17\""),
          realm_key(&AccessUser::realm),
      });
  return table;
}

/// Returns the keys that [broker.authz] and [[broker.realm]] share.
template <class Row>
std::vector<Key<Row>> authz_keys() {
  using security::Reads;
  return {
      choice<Row, Permission, Permission>(
          "no_match", &Authz::no_match, {{"allow", Permission::allow}, {"deny", Permission::deny}},
          "Result for requests that match no rule. It must be written if an allow rule would change no decision."),
      choice<Row, security::DenyAction, security::DenyAction>(
          "on_deny", &Authz::on_deny,
          {{"ignore", security::DenyAction::ignore}, {"disconnect", security::DenyAction::disconnect}},
          "Handling of a PUBLISH that is not allowed. ignore: drop and count it; clients of version "
          "5 get reason code 0x87. disconnect: also disconnect the client.")
          .formerly("deny_action"),
      flag<Row, bool>("default_rules", &Authz::default_rules,
                      "Add default rules after all others: deny $SYS/#, and subscriptions to # and +/#. Clients "
                      "of a listener that is bound to a loopback address and has no proxy_protocol may "
                      "subscribe to them, so that `mosquitto_sub -t '#'` works on the machine itself. If a web "
                      "server on this machine forwards clients to such a listener, deny these filters in a "
                      "broker.acl table."),
      choice<Row, Reads, Reads>(
          "reads", &Authz::reads,
          {{"subscription", Reads::subscription}, {"delivery", Reads::delivery}, {"both", Reads::both}},
          "How the rules decide about reading. subscription: a filter is refused if it includes a forbidden topic. "
          "delivery: as in Mosquitto's ACL file, a client may subscribe to #, and gets only the topics that it may "
          "read; a shared subscription must stay within these. both: rules with the action \"subscribe\" decide "
          "about the filter, and those with \"receive\" about each message."),
      flag<Row, bool>("rules_see_mountpoint", &Authz::rules_see_mountpoint,
                      "Compare rules with topics that have the listener's mountpoint, as Mosquitto does."),
  };
}

const Table<Authz>& authz_table() {
  static const Table<Authz> table("broker.authz", false, "Authorization of requests that match no rule.",
                                  authz_keys<Authz>());
  return table;
}

const Table<Realm>& realm_table() {
  static const Table<Realm> table(
      "broker.realm", true,
      "Separate users, pre-shared keys and rules for the listeners with this `realm`. Those of `posthouse users` and "
      "`posthouse acl` do not apply there; bans do. A client can resume its session at a listener of another realm, so "
      "`reads` must be \"delivery\" or \"both\" here and in [broker.authz].",
      [] {
        std::vector<Key<Realm>> keys = authz_keys<Realm>();
        keys.insert(keys.begin(),
                    {text("name", &Realm::name, "Name of the realm.").needed().like("\"plant\""),
                     text("password_file", &Realm::password_file, "File of its users, as in [broker.authn].")
                         .like("\"/etc/posthouse/plant.passwd\"")});
        return keys;
      }());
  return table;
}

/// A key with a user, client id or address that a rule applies to.
Key<Rule> subject_key(std::string_view name, std::optional<std::string> Rule::* member, std::string_view doc,
                      std::string example) {
  return {name,
          "string",
          "",
          doc,
          [member](Rule& row, const Value& v, const Field& f) {
            if (f.expect(v, Value::Kind::string, "a string")) row.*member = v.text;
          },
          [member](const Rule& row) { return row.*member ? in_quotes(*(row.*member)) : std::string(); },
          std::move(example),
          false};
}

Key<Rule> address_key() {
  return {"ipaddress",
          "string",
          "",
          "Apply the rule only to clients of this address or network.",
          [](Rule& row, const Value& v, const Field& f) {
            if (!f.expect(v, Value::Kind::string, "a string")) return;
            row.address = security::parse_network(v.text);
            if (!row.address) f.error(v.place, f.name() + " is no address or network, as in \"10.0.0.0/8\"");
          },
          [](const Rule& row) { return row.address ? in_quotes(security::to_string(*row.address)) : std::string(); },
          "\"10.0.0.0/8\"",
          false};
}

Key<Rule> topics_key() {
  return {"topics",
          "array of strings",
          "",
          "Topic filters; \"eq a/#\" matches exactly the filter a/#. %c and %u (or ${clientid}, "
          "${username}) are replaced by the client id and user name. Default: all topics.",
          [](Rule& row, const Value& v, const Field& f) {
            if (!f.expect(v, Value::Kind::array, "an array of strings")) return;
            if (v.items.empty())
              f.error(v.place, f.name() + " is empty", "without the key the rule is for every topic");
            for (const Value& item : v.items) {
              if (!f.expect(item, Value::Kind::string, "an array of strings only")) continue;
              if (auto topic = security::parse_topic_rule(item.text))
                row.topics.push_back(std::move(*topic));
              else
                f.error(item.place, f.name() + ": " + in_quotes(item.text.substr(0, 80)) + " is no topic filter");
            }
            if (v.items.size() > security::kRuleTopicsMax)
              f.error(v.place, f.name() + " has more than " + std::to_string(security::kRuleTopicsMax) + " filters");
          },
          [](const Rule& row) {
            std::vector<std::string> list;
            for (const security::TopicRule& topic : row.topics) list.push_back(security::to_string(topic));
            return list.empty() ? std::string() : quoted_list(list);
          },
          "[\"meters/%c/#\"]",
          false};
}

const Table<Rule>& rule_table() {
  static const Table<Rule> table(
      "broker.acl", true,
      "An access rule. The first matching rule decides. Rules of `posthouse acl add` follow the "
      "rules of this file. A deny rule also refuses each subscription that includes one of its "
      "topics: `deny secret/#` refuses # and +/x, because these filters match topics below "
      "secret. Subscribe to narrower filters, or allow \"eq #\" before the deny rule; the "
      "subscription then includes these topics.",
      {
          choice<Rule, Permission, Permission>("permission", &Rule::permission,
                                               {{"allow", Permission::allow}, {"deny", Permission::deny}},
                                               "Allow or deny the request.")
              .needed(),
          choice<Rule, security::Action, security::Action>(
              "action", &Rule::action,
              {{"publish", security::Action::publish},
               {"subscribe", security::Action::subscribe},
               {"all", security::Action::all},
               {"receive", security::Action::receive}},
              "Type of requests that the rule applies to. receive: the delivery of a message, see broker.authz.reads."),
          subject_key("username", &Rule::username,
                      "Apply the rule only to this user; \"\": only to clients without a user name.", "\"meter-17\""),
          subject_key("clientid", &Rule::client_id, "Apply the rule only to this client id.", "\"meter-17\""),
          address_key(),
          text("name_has", &Rule::name_has,
               "Apply the rule only to clients whose id or user name has one of these characters.")
              .like("\"+#\""),
          topics_key(),
          flag("literal", &Rule::literal,
               "Take the topics as they are written, without \"eq\" and placeholders. Topics and names may then have "
               "what looks like a pattern or a list, spaces at their ends, and invisible characters."),
          realm_key(&Rule::realm),
      });
  return table;
}

const Table<FlappingDetect>& flapping_table() {
  static const Table<FlappingDetect> table(
      "broker.flapping_detect", false, "Bans clients that connect and disconnect too often.",
      {
          flag<FlappingDetect, bool>("enable", &FlappingDetect::enable, "Enable flapping detection."),
          integer<FlappingDetect, uint32_t>("disconnects_max", &FlappingDetect::disconnects_max, 2, 1'000'000,
                                            "Number of disconnects within window_time that causes a ban.")
              .formerly("max_count"),
          duration<FlappingDetect, Duration>("window_time", &FlappingDetect::window_time, 1s, std::chrono::hours(24),
                                             "Time in which disconnects are counted."),
          duration("ban_time", &FlappingDetect::ban_time, 1s, std::chrono::hours(24 * 365), "Duration of the ban."),
      });
  return table;
}

const Table<OverloadProtection>& overload_table() {
  static const Table<OverloadProtection> table(
      "broker.overload_protection", false,
      "Refuses CONNECT packets as \"server busy\" and drops QoS 0 messages, which are counted, "
      "while the broker is overloaded.",
      {
          flag("enable", &OverloadProtection::enable, "Enable overload protection."),
          duration("lag_max", &OverloadProtection::lag_max, 100ms, 60s, "Maximum delay of a worker's event loop."),
          size("memory_max", &OverloadProtection::memory_max, 64_MiB, {1ULL << 44},
               "Maximum resident memory of the process. Stored messages may use half of it. Above 3/4 the broker is "
               "overloaded and closes its largest connections; above 7/8 it refuses all messages. Default: half of the "
               "memory of the machine or container.")
              .like("\"4GiB\""),
      });
  return table;
}

/// Applies `literal`, and reports the parts of a rule that could never fit.
void check_rule(const Value& table, Rule& rule, security::Reads reads, Diagnostics& out) {
  if (rule.literal)
    for (security::TopicRule& topic : rule.topics) topic = {security::to_string(topic)};
  if (rule.action == security::Action::receive && reads == security::Reads::subscription)
    out.error(table.place, "a rule with `action = \"receive\"` has no effect with `reads = \"subscription\"`",
              "set `reads` in [broker.authz], or write \"subscribe\"");
  const Entry* const topics = table.find("topics");
  if (!topics) return;
  for (const Value& item : topics->value.items)
    if (auto fault = security::lint_prefix(rule, item.text, reads))
      out.error(item.place, "`broker.acl.topics`: " + fault->message, std::move(fault->remedy));
}

void check_realms(const Value& broker, Access& access, Diagnostics& out) {
  const auto row = [&](std::string_view table, size_t i) -> const Value& { return broker.find(table)->value.items[i]; };
  const auto authz_of = [&](const std::string& realm, const Value& user) -> const Authz& {
    const auto found = std::ranges::find(access.realms, realm, &Realm::name);
    if (found == access.realms.end() && !realm.empty())
      out.error(user.place, "no [[broker.realm]] has the name " + in_quotes(realm));
    return found == access.realms.end() ? access.authz : *found;
  };
  for (size_t i = 0; i < access.rules.size(); ++i)
    check_rule(row("acl", i), access.rules[i], authz_of(access.rules[i].realm, row("acl", i)).reads, out);
  for (size_t i = 0; i < access.users.size(); ++i) authz_of(access.users[i].realm, row("user", i));
  for (size_t i = 0; i < access.psk_identities.size(); ++i)
    authz_of(access.psk_identities[i].realm, row("psk_identity", i));
  const auto once = [](const Authz& authz) { return authz.reads == security::Reads::subscription; };
  std::set<std::string_view> names{""};
  for (size_t i = 0; i < access.realms.size(); ++i) {
    if (!names.insert(access.realms[i].name).second)
      out.error(row("realm", i).place, "the name of this realm is empty or there already");
    if (once(access.realms[i]) || (i == 0 && once(access.authz)))
      out.error(row("realm", i).place, "realms need `reads = \"delivery\"` or \"both\", also in [broker.authz]",
                "otherwise a client could get the messages of its session at a listener with other rules");
  }
  if (access.http_authz && !once(access.authz))
    out.error(broker.find("http_authz")->place, "[broker.http_authz] needs `reads = \"subscription\"`, and no realms",
              "the server is not asked about each delivery");
}

bool is_plain_and_remote(const HttpServer& server) {
  const auto address = parse_host_port(server.address, false);
  return !server.tls && address && !address->is_loopback();
}

void check_server(const Value& broker, const std::string& table, const HttpServer& server, Diagnostics& out) {
  if (!is_plain_and_remote(server) || server.insecure_plain) return;
  out.unsafe(At{&broker}.inner(table).place("url"),
             "`broker." + table + ".url` does not use TLS, so a host on the way can read requests and admit clients",
             "write https://, or `insecure_plain = true` here to allow it");
}

void check_psk_lengths(const Value& broker, const std::vector<PskIdentity>& rows, Diagnostics& out) {
  for (size_t i = 0; i < rows.size(); ++i)
    if (!rows[i].key.empty() && rows[i].key.size() < security::kPskBytesAdvised && !rows[i].allow_short_key)
      out.unsafe(At{&broker}.row("psk_identity", i).place("key"),
                 "the key of " + in_quotes(rows[i].identity) +
                     " has less than 16 bytes, and can be guessed from a recorded handshake",
                 "make one with `openssl rand -hex 16`, or write `allow_short_key = true` here to allow it");
}

void check_jwt(const Value& table, Jwt& jwt, Diagnostics& out) {
  auto place = [&](std::string_view key) {
    const Entry* e = table.find(key);
    return e ? e->value.place : table.place;
  };
  if (jwt.audience.empty() && !jwt.no_audience)
    out.unsafe(place("audience"),
               "[broker.jwt] has no `audience`, so it accepts tokens that are meant for other services",
               "write the claim `aud` of your tokens as `audience`, or `no_audience = true` if they have none");
  if (!jwt.audience.empty() && jwt.no_audience)
    out.error(place("no_audience"), "`audience` and `no_audience` contradict each other");
  if (const auto url = parse_server_url(jwt.jwks_url, {"http", "https"})) {
    jwt.key_set = {
        .url = jwt.jwks_url, .tls = url->tls(), .address = url->address, .path = url->path, .ca = jwt.jwks_ca};
    if (is_plain_and_remote(*jwt.key_set))
      out.unsafe(place("jwks_url"), "`jwks_url` does not use TLS, so a host on the way can add its own key",
                 "write https://, or copy the keys into a `jwks_file`");
  } else if (!jwt.jwks_url.empty()) {
    out.error(place("jwks_url"), "`broker.jwt.jwks_url`: " + url.error());
  }
  if (!jwt.secret.empty() && !jwt.secret_file.empty())
    out.error(place("secret_file"), "`secret` and `secret_file` are both there", "leave one of them out");
  if (jwt.secret_base64 && jwt.secret.empty() && jwt.secret_file.empty())
    out.error(place("secret_base64_encoded"), "`secret_base64_encoded` needs `secret` or `secret_file`");
  if (jwt.secret_base64 && !jwt.secret.empty() && security::base64_decode(jwt.secret).value_or("").empty())
    out.error(place("secret"), "`secret` is not valid base64",
              "remove `secret_base64_encoded = true` if it is plain text");
  for (const auto& [key, value] :
       {std::pair("username_claim", &jwt.username_claim), {"acl_claim_name", &jwt.acl_claim_name}})
    if (value->empty()) out.error(place(key), "`" + std::string(key) + "` is empty", "leave it out for the usual name");
}

/// Reports names that occur twice in the rows of a table.
template <class Row>
void report_duplicates(const Value& broker, std::string_view table, std::string_view what, const std::vector<Row>& rows,
                       std::string Row::* name, Diagnostics& out) {
  std::set<std::pair<std::string_view, std::string_view>> seen;
  const Entry* written = broker.find(table);
  for (size_t i = 0; i < rows.size(); ++i)
    if (const std::string& called = rows[i].*name; !called.empty() && !seen.emplace(rows[i].realm, called).second)
      out.error(written->value.items[i].place, std::string(what) + in_quotes(called) + " is there already");
}

}  // namespace

std::vector<TableInfo> access_tables() {
  return {authn_table().info(), psk_table().info(),        psk_identity_table().info(), jwt_table().info(),
          http_table().info(),  http_authz_table().info(), user_table().info(),         authz_table().info(),
          realm_table().info(), rule_table().info(),       flapping_table().info(),     overload_table().info()};
}

security::PolicyOptions policy_options(const Access& access, const Authz& authz) {
  // An allow rule saves the request to an authorization server, so it always decides something.
  return {authz.default_rules,
          authz.no_match,
          authz.on_deny,
          authz.reads,
          authz.rules_see_mountpoint,
          !authz.no_match_written && !access.http_authz};
}

void write_access(const Access& from, std::string& out) {
  authn_table().write(from.authn, out);
  psk_table().write(from.psk, out);
  psk_identity_table().write(from.psk_identities, out);
  jwt_table().write(from.jwt, out);
  http_table().write(from.http, out);
  http_authz_table().write(from.http_authz, out);
  user_table().write(from.users, out);
  authz_table().write(from.authz, out);
  realm_table().write(from.realms, out);
  rule_table().write(from.rules, out);
  flapping_table().write(from.flapping, out);
  overload_table().write(from.overload, out);
}

void read_access(const Value& broker, Access& into, Diagnostics& out) {
  if (const Value* t = table_at(broker, "authn", "broker.authn", out)) authn_table().read(*t, into.authn, out);
  if (const Value* t = table_at(broker, "psk", "broker.psk", out)) psk_table().read(*t, into.psk.emplace(), out);
  read_rows(broker, "psk_identity", psk_identity_table(), into.psk_identities, out);
  if (const Value* t = table_at(broker, "jwt", "broker.jwt", out)) {
    Jwt& jwt = into.jwt.emplace();
    jwt_table().read(*t, jwt, out);
    if (jwt.secret.empty() && jwt.secret_file.empty() && jwt.public_key_file.empty() && jwt.jwks_file.empty() &&
        jwt.jwks_url.empty())
      out.error(t->place, "[broker.jwt] has no key",
                "give it secret, secret_file, public_key_file, jwks_file or jwks_url");
    check_jwt(*t, jwt, out);
  }
  if (const Value* t = table_at(broker, "http", "broker.http", out)) http_table().read(*t, into.http.emplace(), out);
  if (const Value* t = table_at(broker, "http_authz", "broker.http_authz", out))
    http_authz_table().read(*t, into.http_authz.emplace(), out);
  if (const Value* t = table_at(broker, "authz", "broker.authz", out)) authz_table().read(*t, into.authz, out);
  if (const Value* t = table_at(broker, "flapping_detect", "broker.flapping_detect", out))
    flapping_table().read(*t, into.flapping, out);
  if (const Value* t = table_at(broker, "overload_protection", "broker.overload_protection", out))
    overload_table().read(*t, into.overload, out);
  read_rows(broker, "user", user_table(), into.users, out);
  read_rows(broker, "acl", rule_table(), into.rules, out);
  read_rows(broker, "realm", realm_table(), into.realms, out);
  into.authz.no_match_written = At{&broker}.inner("authz").has("no_match");
  for (size_t i = 0; i < into.realms.size(); ++i)
    into.realms[i].no_match_written = At{&broker}.row("realm", i).has("no_match");
  check_realms(broker, into, out);
  if (into.http) check_server(broker, "http", *into.http, out);
  if (into.http_authz) check_server(broker, "http_authz", *into.http_authz, out);
  check_psk_lengths(broker, into.psk_identities, out);
  report_duplicates(broker, "user", "the user ", into.users, &AccessUser::username, out);
  report_duplicates(broker, "psk_identity", "the identity ", into.psk_identities, &PskIdentity::identity, out);
}

}  // namespace ph::settings

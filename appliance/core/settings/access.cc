#include "core/settings/access.h"

#include <algorithm>
#include <set>

#include "core/security/base64.h"
#include "core/security/psk.h"
#include "core/settings/auth_methods.h"
#include "core/settings/key.h"
#include "core/settings/rows.h"
#include "core/settings/server_url.h"

namespace ph::settings {
namespace {

using security::Permission;
using security::Rule;

const Table<Authn>& authn_table() {
  static const Table<Authn> table(
      "broker.authn", false, "Authentication of MQTT clients.",
      {
          methods_key<Authn>("order", &Authn::order,
                             "Order of authentication methods. The first method that has an entry for the client "
                             "decides. A client without an entry in any method is refused, unless it sends no "
                             "credentials and its listener allows anonymous clients."),
          text("password_file", &Authn::password_file,
               "File of users in the format of mosquitto_passwd, one \"user:hash\" per line. Read at "
               "start.")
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
                             if (row.key.size() < security::kPskBytesAdvised)
                               f.out.warning(v.place, f.name() + " has " + std::to_string(row.key.size()) + " bytes",
                                             "less than 16 can be guessed by who has recorded a handshake");
                           },
                           shown(&PskIdentity::key), "\"4f1c0e6b4a0f1d7a9c7e0d5b3a2f8e61\"", true}
              .secret(),
      });
  return table;
}

const Table<Jwt>& jwt_table() {
  static const Table<Jwt> table(
      "broker.jwt", false,
      "Accepts JSON Web Tokens (HS256, HS384, HS512, RS256, ES256) as passwords. A client is "
      "disconnected when its token expires. The claim `acl` may contain rules for the client: "
      "{\"pub\": [...], \"sub\": [...], \"all\": [...]} or a list of rules.",
      {
          text("secret", &Jwt::secret, "Secret for HS256, HS384 and HS512.")
              .secret()
              .like("\"correct horse battery staple\""),
          flag("secret_base64_encoded", &Jwt::secret_base64, "The secret is encoded in base64."),
          text("secret_file", &Jwt::secret_file, "File with the secret. A newline at the end is ignored.")
              .like("\"/etc/posthouse/jwt.secret\""),
          text("public_key_file", &Jwt::public_key_file, "PEM file with an RSA or P-256 public key.")
              .like("\"/etc/posthouse/jwt.pem\""),
          text("jwks_file", &Jwt::jwks_file, "File with a JSON Web Key Set.").like("\"/etc/posthouse/jwks.json\""),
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
          Key<AccessUser>{
              "password_hash", "string", "", "Hash of the password, from `posthouse users hash` or mosquitto_passwd.",
              [](AccessUser& row, const Value& v, const Field& f) {
                if (!f.expect(v, Value::Kind::string, "a string")) return;
                auto hash = security::parse_password_hash(v.text);
                if (hash)
                  row.hash = std::move(*hash);
                else
                  f.error(v.place, f.name() + ": " + hash.error().detail, "`posthouse users hash` makes one");
              },
              shown(&AccessUser::username),
              "\"$7$101$o4dgZgVJerBsRgyn$/"
              "cfFqlOl85wtP8VWDyV5o1lNf0y9E83Si+VVwAwEyetTnmFqcVmNdhEhtz7MGpApT1q5mJ3LCKiDr7mkoRdTXg==\"",
              true}
              .secret(),
          flag("is_superuser", &AccessUser::superuser, "Allow everything without evaluating rules."),
      });
  return table;
}

const Table<Authz>& authz_table() {
  static const Table<Authz> table(
      "broker.authz", false, "Authorization of requests that match no rule.",
      {
          choice<Authz, Permission, Permission>("no_match", &Authz::no_match,
                                                {{"allow", Permission::allow}, {"deny", Permission::deny}},
                                                "Result for requests that match no rule."),
          choice<Authz, security::DenyAction, security::DenyAction>(
              "on_deny", &Authz::on_deny,
              {{"ignore", security::DenyAction::ignore}, {"disconnect", security::DenyAction::disconnect}},
              "Handling of a PUBLISH that is not allowed. ignore: drop and count it; clients of version "
              "5 get reason code 0x87. disconnect: also disconnect the client.")
              .formerly("deny_action"),
          flag("default_rules", &Authz::default_rules,
               "Add default rules after all others: deny $SYS/#, and subscriptions to # and +/#. Clients "
               "of a listener that is bound to a loopback address and has no proxy_protocol may "
               "subscribe to them, so that `mosquitto_sub -t '#'` works on the machine itself. If a web "
               "server on this machine forwards clients to such a listener, deny these filters in a "
               "broker.acl table."),
      });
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
              const ByteView subject = security::subject_of(item.text);
              if (subject.size() != item.text.size())
                f.error(
                    item.place, f.name() + ": " + in_quotes(item.text.substr(0, 80)) + " fits nothing",
                    "rules see the topic itself: write " + in_quotes(subject.empty() ? "#" : subject.substr(0, 80)));
              else if (auto topic = security::parse_topic_rule(item.text))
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
          choice<Rule, security::Action, security::Action>("action", &Rule::action,
                                                           {{"publish", security::Action::publish},
                                                            {"subscribe", security::Action::subscribe},
                                                            {"all", security::Action::all}},
                                                           "Type of requests that the rule applies to."),
          subject_key("username", &Rule::username,
                      "Apply the rule only to this user; \"\": only to clients without a user name.", "\"meter-17\""),
          subject_key("clientid", &Rule::client_id, "Apply the rule only to this client id.", "\"meter-17\""),
          address_key(),
          topics_key(),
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

void check_jwt(const Value& table, const Jwt& jwt, Diagnostics& out) {
  auto place = [&](std::string_view key) {
    const Entry* e = table.find(key);
    return e ? e->value.place : table.place;
  };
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
  std::set<std::string_view> seen;
  const Entry* written = broker.find(table);
  for (size_t i = 0; i < rows.size(); ++i)
    if (const std::string& called = rows[i].*name; !called.empty() && !seen.insert(called).second)
      out.error(written->value.items[i].place, std::string(what) + in_quotes(called) + " is there already");
}

}  // namespace

std::vector<TableInfo> access_tables() {
  return {authn_table().info(), psk_table().info(),        psk_identity_table().info(), jwt_table().info(),
          http_table().info(),  http_authz_table().info(), user_table().info(),         authz_table().info(),
          rule_table().info(),  flapping_table().info(),   overload_table().info()};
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
    if (jwt.secret.empty() && jwt.secret_file.empty() && jwt.public_key_file.empty() && jwt.jwks_file.empty())
      out.error(t->place, "[broker.jwt] has no key", "give it secret, secret_file, public_key_file or jwks_file");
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
  report_duplicates(broker, "user", "the user ", into.users, &AccessUser::username, out);
  report_duplicates(broker, "psk_identity", "the identity ", into.psk_identities, &PskIdentity::identity, out);
}

}  // namespace ph::settings

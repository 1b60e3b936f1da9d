// Access control of the broker: [broker.authn], [[broker.user]], [broker.authz], [[broker.acl]] and the tables of the
// authentication methods. Rules and hashes are parsed here, so that errors have a line and column.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/time.h"
#include "core/security/flapping.h"
#include "core/security/policy.h"
#include "core/settings/diagnostic.h"
#include "core/settings/document.h"

namespace ph::settings {

struct TableInfo;

/// Authentication methods. Authn::order has the order in which they are tried.
enum class AuthMethod : uint8_t { users, certificate, jwt, http, psk, unverified };
enum class CertificateAs : uint8_t { none, username, clientid };
enum class CertificateField : uint8_t { cn, dns, email, uri };

struct Authn {
  std::vector<AuthMethod> order = {AuthMethod::certificate, AuthMethod::psk, AuthMethod::jwt, AuthMethod::users,
                                   AuthMethod::http};
  std::string password_file;  // empty: none
};
struct AccessUser {
  std::string username;
  security::PasswordHash hash;
  bool superuser = false;
  bool disabled = false;
  std::string client_id{};
  std::string realm{};
};
struct Authz {
  security::Permission no_match = security::Permission::allow;
  security::DenyAction on_deny = security::DenyAction::ignore;
  bool default_rules = true;
  security::Reads reads = security::Reads::subscription;
  bool rules_see_mountpoint = false;
  bool no_match_written = false;
};
/// Users and rules of their own, for the listeners that name the realm.
struct Realm : Authz {
  Realm() { reads = security::Reads::delivery; }
  std::string name;
  std::string password_file;  // empty: none
};
/// Pre-shared keys of TLS.
struct Psk {
  std::string file;  // empty: none
};
struct PskIdentity {
  std::string identity;
  std::string key;  // its bytes
  std::string realm{};
  bool allow_short_key = false;
};
/// Debian's file of the certificate authorities that browsers trust.
inline constexpr std::string_view kSystemAuthorities = "/etc/ssl/certs/ca-certificates.crt";
/// An HTTP server for authentication or authorization.
struct HttpServer {
  std::string url;
  bool tls = false;     // from the URL: https://
  std::string address;  // from the URL: "host:port"
  std::string path;     // from the URL
  Duration request_timeout = 5s;
  uint32_t requests_max = 256;
  std::string ca{kSystemAuthorities};
  bool insecure_plain = false;
};
/// Keys that can verify tokens. Each key that is not empty is used.
struct Jwt {
  std::string secret;
  bool secret_base64 = false;
  std::string secret_file;
  std::string public_key_file;
  std::string jwks_file;
  std::string username_claim = "username";
  std::string acl_claim_name = "acl";
  std::string audience, issuer;  // empty: any
  bool no_audience = false;      // tokens with an audience are refused
  std::string jwks_url;
  std::string jwks_ca{kSystemAuthorities};
  Duration jwks_refresh = std::chrono::minutes(5);
  std::optional<HttpServer> key_set;  // from jwks_url and jwks_ca
};
struct HttpAuthn : HttpServer {};
enum class OnFailure : uint8_t { deny, ignore };
/// Use of an authorization server's responses.
struct AuthzResponses {
  Duration cache_ttl = std::chrono::minutes(1);
  uint32_t cache_max = 32;  // for each client
  OnFailure on_failure = OnFailure::deny;
};
struct HttpAuthz : HttpServer, AuthzResponses {};
struct FlappingDetect : security::FlappingLimits {
  Duration ban_time = std::chrono::minutes(5);
};
struct OverloadProtection {
  bool enable = true;
  Duration lag_max = 2s;
  std::optional<Bytes> memory_max;  // nullopt: half of the machine's memory
};
struct Access {
  Authn authn;
  Authz authz;
  std::optional<Psk> psk;
  std::vector<PskIdentity> psk_identities;
  std::optional<Jwt> jwt;
  std::optional<HttpAuthn> http;
  std::optional<HttpAuthz> http_authz;
  FlappingDetect flapping;
  OverloadProtection overload;
  std::vector<Realm> realms;
  std::vector<AccessUser> users;
  std::vector<security::Rule> rules;
};

/// `authz` is that of `access`, or one of its realms.
security::PolicyOptions policy_options(const Access& access, const Authz& authz);

/// The tables inside [broker], for the schema.
std::vector<TableInfo> access_tables();
inline constexpr std::string_view kAccessInner[] = {
    "authn", "psk",   "psk_identity", "http", "http_authz",      "jwt",
    "user",  "authz", "realm",        "acl",  "flapping_detect", "overload_protection"};
void write_access(const Access& from, std::string& out);
void read_access(const Value& broker, Access& into, Diagnostics& out);

}  // namespace ph::settings

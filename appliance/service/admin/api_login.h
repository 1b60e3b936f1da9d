// ApiLogin: decides who uses the HTTP API over the network, and manages the API keys. Loop only.
//
// A request has either a key ("Authorization: Basic", name and secret), or a token ("Bearer") that a key got from
// /login. A token has the role of its key, and ends with the key, after kTokenLife, or when the node ends. Requests of
// web pages of other origins are refused, because browsers add remembered credentials to them.
//
// Failed attempts are limited for each pair of address and name (core/security/login_failures.h); further ones get 429.
//
//   POST          /api/v5/login            {"username": name of a key, "password": secret} returns {"token", ...}
//   POST          /api/v5/logout           ends the token of the request
//   GET, POST     /api/v5/api_key          the keys; a new one, whose secret only this response has
//   GET, PUT, DELETE  /api/v5/api_key/<name>
#pragma once

#include <string>
#include <string_view>
#include <unordered_map>

#include "core/security/login_failures.h"
#include "port/crypto.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/http/router.h"
#include "store/access/api_keys.h"

namespace ph::admin {

inline constexpr std::string_view kApiKeysPath = "/api/v5/api_key";

/// Returns "administrator", "viewer" or "consumer".
std::string_view role_name(http::Role role);
/// Returns whether a web page of another origin sends the request.
bool is_foreign_page(const http::Request& request);

class ApiLogin {
 public:
  static constexpr Duration kTokenLife = std::chrono::hours(1);
  static constexpr size_t kTokensMax = 1000;
  static constexpr size_t kTokensOfKeyMax = 20;  // a further one replaces the oldest

  ApiLogin(port::Loop& loop, const port::Crypto& crypto, access::ApiKeys& keys)
      : loop_(loop), crypto_(crypto), keys_(keys) {}

  /// Requires that this object outlives the router's requests.
  void add_routes(http::Router& router);
  /// For http::Server.
  http::Caller identify(const http::Request& request, const port::Peer& peer);

 private:
  struct Token {
    std::string key;     // name
    std::string digest;  // of the key, because another key may get the same name later
    Instant expires{};
  };

  http::Caller check_key(const std::string& name, ByteView secret, const std::string& source);
  http::Caller check_token(ByteView token, const std::string& source);
  std::string issue_token(const std::string& key, std::string digest);
  void log_in(const http::ExchangePtr& exchange);
  void list_keys(const http::ExchangePtr& exchange) const;
  void add_key(const http::ExchangePtr& exchange);
  void change_key(const http::ExchangePtr& exchange);

  port::Loop& loop_;
  const port::Crypto& crypto_;
  access::ApiKeys& keys_;
  std::unordered_map<std::string, Token> tokens_;  // by digest of the token
  security::LoginFailures failures_;
};

// --- for the command line

/// The body that asks for a new key. An empty role is that of a viewer.
std::string api_key_json(std::string_view name, std::string_view role, std::string_view description,
                         const std::vector<std::string>& categories = {});
/// The secret in the response to that.
std::string api_secret(std::string_view json);
/// Returns a list of keys as a table. Errors: admin.malformed.
Result<std::string> api_keys_text(std::string_view json);

}  // namespace ph::admin

// The part of the HTTP API that manages access to the broker, with EMQX's paths and field names; and the functions of
// the command line for it, which make requests and print responses.
//
//   GET, POST        /api/v5/authentication/password_based:built_in_database/users
//   PUT, DELETE      .../users/<name>
//   POST             .../import_users          all or none; users that exist are replaced (user_import.h)
//   GET, POST        /api/v5/authorization/sources/built_in_database/rules
//   DELETE           .../rules/<id>
//   GET, POST        /api/v5/banned
//   DELETE           /api/v5/banned/<as>/<value>
// The command line sends hashes of passwords. Programs that were written for EMQX send passwords, which the node hashes
// and does not keep. Lists are {data, meta}, errors {code, message}.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "core/security/policy.h"
#include "service/http/router.h"
#include "store/access/access_store.h"

namespace ph::admin {

inline constexpr std::string_view kUsersPath = "/api/v5/authentication/password_based:built_in_database/users";
inline constexpr std::string_view kImportPath = "/api/v5/authentication/password_based:built_in_database/import_users";
inline constexpr std::string_view kRulesPath = "/api/v5/authorization/sources/built_in_database/rules";
inline constexpr std::string_view kImportRulesPath = "/api/v5/authorization/sources/built_in_database/import_rules";
inline constexpr std::string_view kBannedPath = "/api/v5/banned";

class AccessApi {
 public:
  /// Makes a user with the hash of a password, which takes a while, and calls `done` later. Returns false if too many
  /// passwords wait.
  using MakeUser =
      std::function<bool(std::string password, bool superuser, std::function<void(security::User user)> done)>;

  AccessApi(access::AccessStore& store, std::function<WallTime()> now, MakeUser make_user)
      : store_(store), now_(std::move(now)), make_user_(std::move(make_user)) {}

  /// Requires that this object outlives the router's requests.
  void add_routes(http::Router& router);

 private:
  void add_user_routes(http::Router& router);
  void add_rule_routes(http::Router& router);
  void add_ban_routes(http::Router& router);
  /// Continues with the user in a request, or refuses the request.
  void read_user_of(const http::ExchangePtr& exchange, std::function<void(std::string name, security::User user)> then);
  void list_users(const http::ExchangePtr& exchange);
  void show_user(const http::ExchangePtr& exchange);
  void add_user(const http::ExchangePtr& exchange);
  void change_user(const http::ExchangePtr& exchange);
  void list_rules(const http::ExchangePtr& exchange);
  void add_rule(const http::ExchangePtr& exchange);
  void import_rules(const http::ExchangePtr& exchange);
  void remove_rule(const http::ExchangePtr& exchange);
  void list_bans(const http::ExchangePtr& exchange);
  void add_ban(const http::ExchangePtr& exchange);
  void remove_ban(const http::ExchangePtr& exchange);

  access::AccessStore& store_;
  std::function<WallTime()> now_;
  MakeUser make_user_;
};

// --- for the command line

std::string user_json(std::string_view name, const security::User& user);
/// The body of an import.
std::string users_json(const std::vector<std::pair<std::string, security::User>>& users);
std::string rule_json(const security::Rule& rule);
std::string ban_json(const security::Ban& ban, bool literal = false);
/// Lists as tables. Take the document, as to_text() of status.h does. Errors: admin.malformed.
Result<std::string> users_text(std::string_view json);
Result<std::string> rules_text(std::string_view json);
Result<std::string> banned_text(std::string_view json);
/// "code: message" of an error document; the document itself if it is none.
std::string error_text(std::string_view json);
/// The id in the answer to a new rule.
std::string new_rule_id(std::string_view json);

/// "2026-11-30T09:00:00Z", also with fractions and an offset; milliseconds at best.
std::optional<WallTime> parse_rfc3339(std::string_view text);
std::string rfc3339(WallTime t);

}  // namespace ph::admin

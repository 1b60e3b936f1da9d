#include "service/admin/api_login.h"

#include <algorithm>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/log.h"
#include "base/utf8.h"
#include "codec/event/block.h"
#include "codec/json/read.h"
#include "core/security/password.h"
#include "core/security/peer_network.h"
#include "service/admin/access_api.h"
#include "service/admin/change_response.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/admin/list_page.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::Role;
using security::ApiKey;

constexpr size_t kSecretBytes = 24;
constexpr uint64_t kLoginBodyMax = 8 * 1024;  // anyone may send it
constexpr size_t kLoggedNameMax = 128;

using NamedKey = access::ApiKeys::Keys::value_type;
constexpr Column<NamedKey> kKeyColumns[] = {
    {"name", "string", "Name of the key: the user name of HTTP Basic authentication.", PH_VALUE(row.first)},
    {"role", "administrator|viewer|consumer", "\"administrator\", \"viewer\" or \"consumer\".",
     PH_VALUE(role_name(row.second.role))},
    {"desc", "string", "Description.", PH_VALUE(row.second.description)},
    {"created_at", "string", "Time of creation.", PH_VALUE(row.second.created_at)},
    {"expired_at", "string", "End of the key, or \"infinity\".",
     PH_VALUE(row.second.expires_at ? rfc3339(*row.second.expires_at) : std::string("infinity"))},
    {"enable", "boolean", "Whether the key is accepted.", PH_VALUE(row.second.enabled)},
    {"categories", "string[]", "Patterns for the categories that a consumer may read.",
     PH_VALUE(row.second.categories)},
};

struct NewKey {
  const NamedKey& key;
  const std::string& secret;
};

constexpr Column<NewKey> kNewKeyColumns[] = {
    {"", "object", "", PH_NESTED(kKeyColumns, row.key)},
    {"api_key", "string", "Name of the key.", PH_VALUE(row.key.first)},
    {"api_secret", "string", "Secret of the key. No later response has it.", PH_VALUE(row.secret)},
};

struct IssuedToken {
  std::string text;
  Role role;
  WallTime end;
};

constexpr Column<IssuedToken> kTokenColumns[] = {
    {"token", "string", "For `Authorization: Bearer`.", PH_VALUE(row.text)},
    {"role", "administrator|viewer|consumer", R"("administrator", "viewer" or "consumer".)",
     PH_VALUE(role_name(row.role))},
    {"expires_at", "string", "End of the token.", PH_VALUE(row.end)},
};

void refuse_key(const http::ExchangePtr& exchange, int status, std::string_view code, std::string_view why) {
  exchange->respond(status, error_json(code, why));
}

/// Sends a document that must not stay in a cache.
void respond_secret(const http::ExchangePtr& exchange, const json::object& document) {
  exchange->respond(http::Response{.status = 200,
                                   .body = json_text(document),
                                   .fields = {{"Content-Type", "application/json"}, {"Cache-Control", "no-store"}}});
}

/// Returns the credentials of an Authorization field with this scheme; empty if it has another one.
ByteView credentials(const http::Request& request, ByteView scheme) {
  const ByteView field = request.fields.single("Authorization");
  if (field.size() <= scheme.size() || field[scheme.size()] != ' ') return {};
  if (!equal_ignoring_case(field.substr(0, scheme.size()), scheme)) return {};
  return field.substr(scheme.size() + 1);
}

/// Applies `role` and `categories`.
Result<> read_rights(const json::object& from, ApiKey& key) {
  const auto invalid = [](std::string why) { return fail(access::errors::invalid, std::move(why)); };
  if (const json::value* const role = from.if_contains("role")) {
    static constexpr Role kRoles[] = {Role::administrator, Role::viewer, Role::consumer};
    const auto* const named =
        std::ranges::find_if(kRoles, [role](Role r) { return *role == json::value(role_name(r)); });
    if (named == std::end(kRoles)) return invalid("role is administrator, viewer or consumer");
    key.role = *named;
    if (key.role != Role::consumer) key.categories.clear();
  }
  if (const json::value* const categories = from.if_contains("categories")) {
    const auto is_mask = [](const json::value& v) {
      return v.is_string() && event::category_fault(v.get_string()).empty();
    };
    if (!categories->is_array() || categories->get_array().size() > security::kApiKeyCategoriesMax ||
        !std::ranges::all_of(categories->get_array(), is_mask))
      return invalid("categories is an array of at most 100 names of categories, which may contain *");
    key.categories = json::value_to<std::vector<std::string>>(*categories);
  }
  if (key.role == Role::consumer && key.categories.empty()) return invalid("the role consumer needs categories");
  if (key.role != Role::consumer && !key.categories.empty()) return invalid("only the role consumer has categories");
  return {};
}

http::Caller caller_of(const std::string& name, const ApiKey& key) {
  http::Caller out{key.role, "api key " + name};
  if (key.role == Role::consumer) out.consumer = {name, key.categories};
  return out;
}

/// Applies the members of a request to a key. A member that was ignored could leave the key with more rights than its
/// sender expects, so only those that EMQX returns for information are.
Result<> read_key(const json::object& from, WallTime now, ApiKey& key) {
  const auto invalid = [](std::string why) { return fail(access::errors::invalid, std::move(why)); };
  const std::string unknown = unknown_member(from, {"name", "role", "categories", "desc", "expired_at", "enable",
                                                    "api_key", "expired", "created_at", "extra"});
  if (!unknown.empty())
    return invalid("a key has name, role, categories, desc, expired_at and enable, but no " + unknown);
  if (from.contains("expired") && from.at("expired") == true)
    return invalid("a key cannot be set to expired; use enable or expired_at");
  if (const json::value* const enable = from.if_contains("enable")) {
    if (!enable->is_bool()) return invalid("enable is true or false");
    key.enabled = enable->get_bool();
  }
  PH_TRY(read_rights(from, key));
  key.description = find_text(from, "desc").value_or(key.description);
  const json::value* const end = from.if_contains("expired_at");
  if (!end) return {};
  key.expires_at.reset();
  if (end->is_null() || *end == "infinity") return {};
  if (end->is_string()) key.expires_at = parse_rfc3339(std::string_view(end->get_string()));
  if (!key.expires_at || *key.expires_at <= now)
    return invalid("expired_at is infinity or a coming time like 2026-11-30T09:00:00Z");
  return {};
}

}  // namespace

std::string_view role_name(Role role) {
  return role == Role::administrator ? "administrator" : role == Role::consumer ? "consumer" : "viewer";
}

bool is_foreign_page(const http::Request& request) {
  if (request.fields.count("Origin") == 0) return false;
  const ByteView origin = request.fields.single("Origin");
  const size_t host = origin.find("://");
  return host == origin.npos || origin.substr(host + 3) != request.fields.single("Host");
}

void ApiLogin::add_routes(http::Router& router) {
  using http::ExchangePtr;
  const std::string keys(kApiKeysPath);
  router.add({"POST",
              "/api/v5/login",
              Role::anyone,
              [this](const ExchangePtr& e) { log_in(e); },
              {.summary = "Returns a token for an API key.",
               .body = {{"username", "string", "Name of the key."}, {"password", "string", "Secret of the key."}},
               .response = fields_of(kTokenColumns)},
              kLoginBodyMax});
  router.add({.method = "POST",
              .path = "/api/v5/logout",
              .role = Role::consumer,
              .handler =
                  [this](const ExchangePtr& e) {
                    tokens_.erase(crypto_.digest(port::Hash::sha256, credentials(e->request(), "Bearer")));
                    e->respond(204, "");
                  },
              .help = {.summary = "Ends the token of the request."},
              .direct_only = true});
  router.add({"GET",
              keys,
              Role::administrator,
              [this](const ExchangePtr& e) { list_keys(e); },
              {.summary = "Lists API keys.",
               .query = rows_query({{"like_name", "string", "Part of the name."}}),
               .response = fields_of(kKeyColumns),
               .shape = http::Shape::page}});
  const std::vector<http::Property> body = {
      {"name", "string", "Name of the key."},
      {"role", "string", "\"administrator\", \"viewer\" (default) or \"consumer\"."},
      {"categories", "array", "Patterns for the categories that a consumer may read."},
      {"desc", "string", "Description."},
      {"expired_at", "string", "End of the key; default \"infinity\"."},
      {"enable", "boolean", "false: the key is refused until this is changed. Default: true."}};
  router.add({"PUT",
              keys + "/{name}",
              Role::administrator,
              [this](const ExchangePtr& e) { change_key(e); },
              {.summary = "Changes the members of an API key that the request has.",
               .body = body,
               .response = fields_of(kKeyColumns)}});
  std::vector<http::Property> of_new = body;
  of_new.push_back({"api_secret", "string", "A secret that another node has made. Default: a new one."});
  router.add({"POST",
              keys,
              Role::administrator,
              [this](const ExchangePtr& e) { add_key(e); },
              {.summary = "Creates an API key.", .body = of_new, .response = fields_of(kNewKeyColumns)}});
  router.add({"GET",
              keys + "/{name}",
              Role::administrator,
              [this](const ExchangePtr& e) {
                const auto found = keys_.all().find(e->parameter("name"));
                if (found == keys_.all().end()) return refuse_key(e, 404, "NOT_FOUND", "no key has this name");
                e->respond(200, json_text(row_json(kKeyColumns, *found)));
              },
              {.summary = "Returns one API key.", .response = fields_of(kKeyColumns)}});
  router.add({"DELETE",
              keys + "/{name}",
              Role::administrator,
              [this](const ExchangePtr& e) { keys_.remove(e->parameter("name"), respond_to_change(e, 204, "")); },
              {.summary = "Deletes an API key and its tokens."}});
}

http::Caller ApiLogin::identify(const http::Request& request, const port::Peer& peer) {
  const std::string source = security::peer_name(peer.address);
  if (is_foreign_page(request)) return {};
  if (const ByteView token = credentials(request, "Bearer"); !token.empty()) return check_token(token, source);
  const auto pair = security::base64_decode(credentials(request, "Basic"));
  const size_t colon = pair ? pair->find(':') : std::string::npos;
  if (colon == std::string::npos) return {};
  return check_key(pair->substr(0, colon), ByteView(*pair).substr(colon + 1), source);
}

http::Caller ApiLogin::check_key(const std::string& name, ByteView secret, const std::string& source) {
  const std::string pair = crypto_.digest(port::Hash::sha256, source + "\n" + name);
  if (failures_.blocked(pair, loop_.now())) return {.locked_out = true};
  const ApiKey* const key = keys_.find(name);
  if (!key || !security::equal_secrets(key->digest, crypto_.digest(port::Hash::sha256, secret))) {
    failures_.failed(pair, loop_.now());
    log_info("login_refused",
             {{"address", source}, {"listener", "api"}, {"username", beginning(name, kLoggedNameMax)}});
    return {};
  }
  failures_.succeeded(pair);
  return caller_of(name, *key);
}

http::Caller ApiLogin::check_token(ByteView token, const std::string& source) {
  const auto found = tokens_.find(crypto_.digest(port::Hash::sha256, token));
  const ApiKey* const key =
      found != tokens_.end() && loop_.now() < found->second.expires ? keys_.find(found->second.key) : nullptr;
  if (key && key->digest == found->second.digest) return caller_of(found->second.key, *key);
  log_debug("token_refused", {{"listener", "api"}, {"address", source}});
  return {};
}

std::string ApiLogin::issue_token(const std::string& key, std::string digest) {
  const Instant now = loop_.now();
  std::erase_if(tokens_, [now](const auto& t) { return t.second.expires <= now; });
  const auto of_key = [&](const auto& t) { return t.second.key == key; };
  const bool full = tokens_.size() >= kTokensMax;
  if (full || static_cast<size_t>(std::ranges::count_if(tokens_, of_key)) >= kTokensOfKeyMax) {
    const auto oldest = std::ranges::min_element(
        tokens_, {}, [&](const auto& t) { return std::pair(!full && t.second.key != key, t.second.expires); });
    tokens_.erase(oldest);
  }
  const std::string token = security::base64url_encode(crypto_.random(kSecretBytes));
  tokens_[crypto_.digest(port::Hash::sha256, token)] = {key, std::move(digest), now + kTokenLife};
  return token;
}

void ApiLogin::log_in(const http::ExchangePtr& exchange) {
  const json::value parsed = parse_json(exchange->body());
  const auto text = [&](std::string_view name) {
    return parsed.is_object() ? find_text(parsed.get_object(), name) : std::nullopt;
  };
  const auto name = text("username"), secret = text("password");
  if (!name || !secret) return refuse_key(exchange, 400, "BAD_REQUEST", "username and password are needed");
  const http::Caller caller =
      is_foreign_page(exchange->request()) ? http::Caller{} : check_key(*name, *secret, exchange->caller().name);
  if (caller.locked_out) return exchange->respond(http::locked_out_response());
  if (caller.role == Role::anyone)
    return refuse_key(exchange, 401, "BAD_USERNAME_OR_PWD", "no key has this name and secret");
  const WallTime end = loop_.wall_now() + std::chrono::duration_cast<std::chrono::milliseconds>(kTokenLife);
  respond_secret(exchange, row_json(kTokenColumns, {issue_token(*name, crypto_.digest(port::Hash::sha256, *secret)),
                                                    caller.role, end}));
}

void ApiLogin::list_keys(const http::ExchangePtr& exchange) const {
  const std::string* const part = exchange->query().find("like_name");
  json::array data;
  for (const NamedKey& key : keys_.all())
    if (!part || key.first.contains(*part)) data.push_back(row_json(kKeyColumns, key));
  respond_rows(exchange, std::move(data));
}

void ApiLogin::add_key(const http::ExchangePtr& exchange) {
  json::value parsed = parse_json(exchange->body());
  if (!parsed.is_object()) return refuse_key(exchange, 400, "BAD_REQUEST", "the body must be a JSON object");
  const std::string secret = parsed.get_object().contains("api_secret")
                                 ? find_text(parsed.get_object(), "api_secret").value_or("")
                                 : security::base64url_encode(crypto_.random(kSecretBytes));
  parsed.get_object().erase("api_secret");
  // The stored digest is fast, so a secret must not be a password that someone has chosen.
  if (security::base64url_decode(secret).value_or("").size() != kSecretBytes)
    return refuse_key(exchange, 400, "BAD_REQUEST", "api_secret must be a secret that another node has made");
  ApiKey key{.role = Role::viewer, .created_at = loop_.wall_now()};
  if (const auto read = read_key(parsed.get_object(), key.created_at, key); !read)
    return refuse_key(exchange, 400, "BAD_REQUEST", read.error().detail);
  const std::string name = find_text(parsed.get_object(), "name").value_or("");
  key.digest = crypto_.digest(port::Hash::sha256, secret);
  json::object made = row_json(kNewKeyColumns, {NamedKey{name, key}, secret});
  keys_.add(name, std::move(key), [exchange, made = std::move(made)](Result<> outcome) {
    if (!outcome) return respond_to_change(exchange, 200, "")(std::move(outcome));
    respond_secret(exchange, made);
  });
}

void ApiLogin::change_key(const http::ExchangePtr& exchange) {
  const json::value parsed = parse_json(exchange->body());
  if (!parsed.is_object()) return refuse_key(exchange, 400, "BAD_REQUEST", "the body must be a JSON object");
  const std::string& name = exchange->parameter("name");
  const auto changed = std::make_shared<std::string>();
  const auto edit = [parsed, name, changed, now = loop_.wall_now()](ApiKey& key) -> Result<> {
    PH_TRY(read_key(parsed.get_object(), now, key));
    *changed = json_text(row_json(kKeyColumns, NamedKey{name, key}));
    return {};
  };
  keys_.change(name, edit, [exchange, changed](Result<> outcome) {
    respond_to_change(exchange, 200, *changed)(std::move(outcome));
  });
}

// --- for the command line

std::string api_key_json(std::string_view name, std::string_view role, std::string_view description,
                         const std::vector<std::string>& categories) {
  json::object out{{"name", name}, {"role", role.empty() ? "viewer" : role}, {"desc", description}};
  if (!categories.empty()) out["categories"] = json::value_from(categories);
  return json_text(out);
}

std::string api_secret(std::string_view document) {
  const json::value parsed = parse_json(document);
  return parsed.is_object() ? find_text(parsed.get_object(), "api_secret").value_or("") : "";
}

Result<std::string> api_keys_text(std::string_view document) {
  return table_text<kKeyColumns>(document,
                                 {{"name", "name"},
                                  {"role", "role"},
                                  {"created_at", "created"},
                                  {"expired_at", "until"},
                                  {"enable", "enabled"},
                                  {"desc", "description"},
                                  {"categories", "categories"}},
                                 "no API keys");
}

}  // namespace ph::admin

// Reads the files with users and keys that the configuration names.
#include <algorithm>

#include "base/base64.h"
#include "base/log.h"
#include "daemon/daemon.h"
#include "io/text_file.h"

namespace ph {
namespace {

Result<std::vector<security::JwtKey>> jwt_keys(const settings::Jwt& from) {
  using security::JwtKey;
  std::vector<JwtKey> out;
  auto add_secret = [&](std::string secret) -> Result<> {
    while (secret.ends_with('\n') || secret.ends_with('\r')) secret.pop_back();
    if (from.secret_base64) secret = security::base64_decode(secret).value_or("");
    if (secret.empty()) return fail(security::errors::bad_jwks, "the secret of tokens is empty or no base64");
    out.push_back({JwtKey::Kind::secret, std::nullopt, std::move(secret)});
    return {};
  };
  if (!from.secret.empty()) PH_TRY(add_secret(from.secret));
  if (!from.secret_file.empty()) {
    PH_ASSIGN(std::string secret, io::read_secret(from.secret_file));
    PH_TRY(add_secret(std::move(secret)));
  }
  if (!from.public_key_file.empty()) {
    PH_ASSIGN(const std::string pem, io::read_installed_text(from.public_key_file));
    PH_ASSIGN(const JwtKey::Kind kind, io::public_key_kind(pem, from.public_key_file));
    out.push_back({kind, std::nullopt, pem});
  }
  if (!from.jwks_file.empty()) {
    PH_ASSIGN(const std::string text, io::read_installed_text(from.jwks_file));
    auto keys = security::parse_jwks(text);
    if (!keys) return fail(keys.error().code, from.jwks_file + ": " + keys.error().detail);
    for (JwtKey& key : *keys) out.push_back(std::move(key));
  }
  return out;
}

/// A user that stands in the configuration itself counts before one of a password file.
Result<> add_users(const std::string& file, security::Users& to) {
  if (file.empty()) return {};
  PH_ASSIGN(const std::string text, io::read_installed_text(file));
  auto entries = security::parse_password_file(text);
  if (!entries) return fail(security::errors::bad_file, file + ": " + entries.error().detail);
  for (auto& [name, hash] : *entries) to.emplace(std::move(name), security::User{std::move(hash), {}, false});
  return {};
}

}  // namespace

Result<node::AccessMaterial> read_access(const settings::Access& from) {
  node::AccessMaterial out = node::access_material(from);
  PH_TRY(add_users(from.authn.password_file, out.policy.users));
  for (size_t i = 0; i < from.realms.size(); ++i)
    PH_TRY(add_users(from.realms[i].password_file, out.policy.realms[i].users));
  if (from.jwt) {
    broker::TokenOptions tokens;
    PH_ASSIGN(tokens.keys, jwt_keys(*from.jwt));
    tokens.claims = {from.jwt->username_claim, from.jwt->acl_claim_name};
    tokens.audience = from.jwt->audience;
    tokens.no_audience = from.jwt->no_audience;
    tokens.issuer = from.jwt->issuer;
    if (from.jwt->key_set) out.key_set = {*from.jwt->key_set, from.jwt->jwks_refresh};
    out.tokens = std::make_shared<const broker::TokenOptions>(std::move(tokens));
  }
  return out;
}

Result<std::shared_ptr<const security::PskKeys>> read_psk(const settings::Access& access, const std::string& realm) {
  security::PskKeys keys;
  for (const auto& row : access.psk_identities)
    if (row.realm == realm) keys.emplace(row.identity, row.key);
  if (access.psk && realm.empty()) {
    PH_ASSIGN(const std::string text, io::read_installed_text(access.psk->file));
    auto more = security::parse_psk_file(text);
    if (!more) return fail(more.error().code, access.psk->file + ": " + more.error().detail);
    const auto weak =
        std::ranges::count_if(*more, [](const auto& row) { return row.second.size() < security::kPskBytesAdvised; });
    if (weak > 0)
      log_warn("psk_keys_short", {{"file", access.psk->file}, {"keys", weak}, {"advised", security::kPskBytesAdvised}});
    keys.merge(*more);
  }
  return std::make_shared<const security::PskKeys>(std::move(keys));
}

}  // namespace ph

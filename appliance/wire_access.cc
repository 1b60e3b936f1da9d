// Reads the files with users and keys that the configuration names.
#include <algorithm>
#include <cerrno>
#include <fstream>

#include "base/log.h"
#include "core/security/base64.h"
#include "wire_node.h"

namespace ph {
namespace {

constexpr int64_t kPasswordFileMax = 64LL * 1024 * 1024;

/// Follows symbolic links: secrets are often mounted behind some.
Result<std::string> read_whole(const std::string& path) {
  std::ifstream in(path, std::ios::binary | std::ios::ate);
  if (!in) return fail_errno(port::file_errors::failed, path, errno);
  const auto size = static_cast<int64_t>(in.tellg());
  if (size < 0 || size > kPasswordFileMax)
    return fail(port::file_errors::failed,
                path + ": not a file of at most " + std::to_string(kPasswordFileMax) + " bytes");
  std::string text(static_cast<size_t>(size), '\0');
  in.seekg(0);
  in.read(text.data(), size);
  if (in.bad()) return fail(port::file_errors::failed, path + ": cannot be read");
  text.resize(static_cast<size_t>(in.gcount()));
  return text;
}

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
    PH_ASSIGN(std::string secret, read_whole(from.secret_file));
    PH_TRY(add_secret(std::move(secret)));
  }
  if (!from.public_key_file.empty()) {
    PH_ASSIGN(const std::string pem, read_whole(from.public_key_file));
    PH_ASSIGN(const JwtKey::Kind kind, io::public_key_kind(pem, from.public_key_file));
    out.push_back({kind, std::nullopt, pem});
  }
  if (!from.jwks_file.empty()) {
    PH_ASSIGN(const std::string text, read_whole(from.jwks_file));
    auto keys = security::parse_jwks(text);
    if (!keys) return fail(keys.error().code, from.jwks_file + ": " + keys.error().detail);
    for (JwtKey& key : *keys) out.push_back(std::move(key));
  }
  return out;
}

}  // namespace

Result<std::string> read_secret(const std::string& path) {
  PH_ASSIGN(std::string secret, read_whole(path));
  while (secret.ends_with('\n') || secret.ends_with('\r')) secret.pop_back();
  return secret;
}

/// A user that stands in the file itself counts before one of the password file.
Result<node::AccessMaterial> read_access(const settings::Access& from) {
  node::AccessMaterial out = node::access_material(from);
  security::PolicyData& data = out.policy;
  if (!from.authn.password_file.empty()) {
    PH_ASSIGN(const std::string text, read_whole(from.authn.password_file));
    auto entries = security::parse_password_file(text);
    if (!entries) return fail(security::errors::bad_file, from.authn.password_file + ": " + entries.error().detail);
    for (auto& [name, hash] : *entries) data.users.emplace(std::move(name), security::User{std::move(hash), {}, false});
  }
  if (from.jwt) {
    broker::TokenOptions tokens;
    PH_ASSIGN(tokens.keys, jwt_keys(*from.jwt));
    tokens.claims = {from.jwt->username_claim, from.jwt->acl_claim_name};
    out.tokens = std::make_shared<const broker::TokenOptions>(std::move(tokens));
  }
  return out;
}

Result<std::shared_ptr<const security::PskKeys>> read_psk(const settings::Settings& from) {
  const settings::Access& access = from.broker.access;
  std::shared_ptr<const security::PskKeys> none;
  if (!std::ranges::any_of(from.listeners, [](const auto& l) { return l.psk; })) return none;
  security::PskKeys keys;
  for (const auto& row : access.psk_identities) keys.emplace(row.identity, row.key);
  if (access.psk) {
    PH_ASSIGN(const std::string text, read_whole(access.psk->file));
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

#include "io/fleet_issuer.h"

#include "base/base64.h"
#include "io/text_file.h"

namespace ph::io {

Result<std::string> secret_text(const settings::Secret& secret) {
  return secret.file.empty() ? secret.text : read_secret(secret.file);
}

std::vector<std::string> from_base64(const std::vector<std::string>& list) {
  std::vector<std::string> out;
  for (const std::string& text : list) out.push_back(security::base64_decode(text).value_or(""));
  return out;
}

Result<std::optional<Issuer>> read_issuer(const settings::Fleet& fleet) {
  const std::vector<std::string> issuers = from_base64(fleet.issuers);
  for (const std::string& issuer : issuers) PH_TRY(issuer_names(issuer));
  if (!std::ranges::all_of(from_base64(fleet.keys), is_plain_public_key))
    return fail(pki_errors::failed, "an element of `fleet.keys` is no public key of `posthouse fleet init`");
  if (!fleet.manager || fleet.manager->issuer_key.empty()) return std::nullopt;
  PH_ASSIGN(const std::string text, secret_text(fleet.manager->issuer_key));
  const std::string key = security::base64_decode(text).value_or("");
  const auto public_key = public_key_of(key);
  for (const std::string& issuer : issuers)
    if (public_key == certificate_facts(issuer)->public_key) return Issuer{issuer, key};
  return fail(pki_errors::bad_ca, "`fleet.manager.issuer_key` is not the key of an element of `fleet.issuers`");
}

}  // namespace ph::io

#include "io/fleet_issuer.h"

#include <unistd.h>

#include <cerrno>

#include "base/base64.h"
#include "io/text_file.h"
#include "io/tls/pki_files.h"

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

std::vector<settings::Diagnostic> unverifiable_ports(const settings::Settings& settings) {
  if (!settings.fleet.enrols) return {};
  const auto pem = read_bytes(settings.tls->cert);
  // The node has the certificate, and this user may not read it.
  if (::access(settings.tls->cert.c_str(), R_OK) != 0 && errno == EACCES) return {};
  const auto own = pki_read(pem.value_or(""));
  const auto is_signed = [&](const std::string& host) { return host != kNoHost && host != settings.node.name; };
  if (own && std::ranges::any_of(own->names, is_signed)) return {};
  // Before the enrolment, the names are unknown.
  const std::string fault = !own                                           ? " only under names that a plan lists"
                            : std::ranges::count(own->names, kNoHost) == 0 ? " only as " + settings.node.name
                                                                           : " under no name";
  std::vector<settings::Diagnostic> out;
  const auto add = [&](const std::string& port) {
    out.push_back({own ? settings::Severity::warning : settings::Severity::note,
                   {},
                   "devices can verify the certificate of " + port + fault,
                   "list its host names in the column certificate_names of gateways.csv, sign and apply the plans, and "
                   "give the devices issuer.crt; or set `cert` and `key`"});
  };
  for (const settings::Listener& listener : settings.listeners)
    if (listener.tls && listener.cert.empty()) add("listener " + listener.name);
  for (const settings::LineInput& input : settings.inputs)
    if (input.tls && input.cert.empty()) add("input " + input.name);
  return out;
}

}  // namespace ph::io

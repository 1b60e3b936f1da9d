#include "io/tls/pki_reissue.h"

#include <algorithm>
#include <filesystem>
#include <set>

#include "io/text_file.h"
#include "io/tls/fleet_keys.h"
#include "io/tls/pki_files.h"
#include "io/tls/pki_request.h"
#include "io/tls/pki_revocation.h"

namespace ph::io {
namespace {

PkiIssued files_of(const std::string& directory, const std::string& name) {
  return {directory + "/" + name + ".crt", directory + "/" + name + ".key"};
}

bool is_revoked(const std::string& directory, const PkiCertificate& certificate) {
  const auto all = pki_list(directory);
  return !all || std::ranges::any_of(*all, [&](const PkiEntry& entry) {
    if (!entry.revoked || entry.name != certificate.name) return false;
    const auto recorded = pki_read(read_text(directory + "/issued/" + entry.serial + ".crt").value_or(""));
    return !recorded || recorded->fingerprint == certificate.fingerprint;
  });
}

bool has_key_type(const CertificateFacts& certificate, KeyType type) {
  mbed::Certificates parsed;
  return mbed::parse_certificate(parsed, certificate.der) == 0 && key_type_of(&parsed->pk) == type;
}

}  // namespace

std::optional<PkiIssued> pki_find_issued(const std::string& directory, const PkiRequest& request, WallTime now) {
  PkiIssued files = files_of(directory, request.name);
  const std::string pem = read_text(files.certificate_file).value_or("");
  const auto shown = pki_read(pem);
  const auto facts = certificate_facts(pem);
  if (!shown || !facts || facts->self_signed || facts->until <= now) return std::nullopt;
  if (!has_key_type(*facts, request.key_type)) return std::nullopt;
  const auto is_named = [&pem](const std::string& host) { return names_host(pem, host); };
  std::set<std::string> wanted(request.dns.begin(), request.dns.end()),
      present(shown->names.begin(), shown->names.end());
  wanted.insert(request.ip.begin(), request.ip.end());
  wanted.insert(request.name);
  present.insert(shown->name);
  // An address has several spellings, so the certificate is asked.
  const bool same_names =
      wanted == present || (wanted.size() == present.size() && std::ranges::all_of(wanted, is_named));
  if (shown->name != request.name || shown->role != request.role || !same_names || is_revoked(directory, *shown))
    return std::nullopt;
  return files;
}

Result<PkiIssued> pki_replace(const std::string& directory, const PkiRequest& request, PkiValidity validity) {
  const PkiIssued files = files_of(directory, request.name);
  // The files of the authority itself are never replaced.
  const auto facts = certificate_facts(read_text(files.certificate_file).value_or(""));
  if (!facts || facts->name != request.name || request.name == "ca") return pki_issue(directory, request, validity);
  std::error_code ignored;  // the key may have gone to its device
  for (const std::string& file : {files.certificate_file, files.key_file})
    std::filesystem::rename(file, file + ".old", ignored);
  Result<PkiIssued> made = pki_issue(directory, request, validity);
  for (const std::string& file : {files.certificate_file, files.key_file})
    if (made)
      std::filesystem::remove(file + ".old", ignored);
    else
      std::filesystem::rename(file + ".old", file, ignored);
  return made;
}

}  // namespace ph::io

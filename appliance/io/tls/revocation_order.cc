#include "io/tls/revocation_order.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "io/tls/pem_files.h"

namespace ph::io {
namespace {

struct RevokedSerials {
  std::chrono::sys_seconds dated{};
  std::set<std::string> serials;
};

std::map<std::string, RevokedSerials> revoked_by_issuer(const std::string& file) {
  std::map<std::string, RevokedSerials> out;
  mbed::RevocationLists lists;
  if (!read_revocation_lists(file, lists)) return out;
  for (const mbedtls_x509_crl* list = lists.get(); list && list->raw.p; list = list->next) {
    RevokedSerials& revoked = out[std::string(mbed::view(list->issuer_raw))];
    revoked.dated = std::max(revoked.dated, mbed::to_seconds(list->this_update));
    for (const mbedtls_x509_crl_entry* entry = &list->entry; entry && entry->serial.len > 0; entry = entry->next)
      revoked.serials.insert(mbed::serial_text(entry->serial));
  }
  return out;
}

using AuthorityKeys = std::set<std::pair<std::string, std::string>>;  // subject and public key

void add_known(const std::string& file, bool beside, const AuthorityKeys& authorities, std::vector<KnownList>& to) {
  mbed::RevocationLists lists;
  if (!read_revocation_lists(file, lists)) return;
  for (const mbedtls_x509_crl* list = lists.get(); list && list->raw.p; list = list->next)
    for (const auto& [subject, key] : authorities) {
      if (subject != mbed::view(list->issuer_raw)) continue;
      to.push_back({file, beside, subject, key, mbed::to_seconds(list->this_update), {}});
      for (const mbedtls_x509_crl_entry* entry = &list->entry; entry && entry->serial.len > 0; entry = entry->next)
        to.back().serials.emplace(mbed::view(entry->serial));
    }
}

}  // namespace

std::vector<KnownList> known_lists(const std::set<std::string>& ca_files, const std::set<std::string>& named_files,
                                   const std::vector<KnownList>& before) {
  std::vector<KnownList> out;
  AuthorityKeys trusted;
  for (const std::string& ca_file : ca_files) {
    mbed::Certificates all;
    if (!read_certificates(ca_file, all)) continue;
    AuthorityKeys own;
    for (const mbedtls_x509_crt* one = all.get(); one && one->raw.p; one = one->next)
      own.emplace(mbed::view(one->subject_raw), mbed::view(one->pk_raw));
    for (const std::string& file : lists_beside(ca_file)) add_known(file, true, own, out);
    trusted.merge(own);
  }
  for (const std::string& file : named_files) add_known(file, false, trusted, out);
  for (KnownList former : before) {
    if (!trusted.contains({former.issuer, former.key}) || (!former.beside && !named_files.contains(former.file)))
      continue;
    for (const KnownList& now : out)
      if (now.issuer == former.issuer && now.key == former.key)
        std::erase_if(former.serials, [&](const std::string& serial) {
          return (!now.lost && now.dated > former.dated) || now.serials.contains(serial);
        });
    former.lost = true;
    if (!former.serials.empty()) out.push_back(std::move(former));
  }
  return out;
}

std::set<std::string> authority_names(const std::string& file) {
  std::set<std::string> out;
  mbed::Certificates all;
  if (!read_certificates(file, all)) return out;
  for (const mbedtls_x509_crt* one = all.get(); one && one->raw.p; one = one->next)
    if (mbedtls_x509_crt_check_key_usage(one, MBEDTLS_X509_KU_KEY_CERT_SIGN) == 0)
      out.emplace(mbed::view(one->subject_raw));
  return out;
}

std::vector<std::string> lists_beside(const std::string& ca_file) {
  std::vector<std::string> out = {std::filesystem::path(ca_file).replace_filename("ca.crl")};
  if (std::string own = std::filesystem::path(ca_file).replace_extension(".crl"); own != out.front())
    out.push_back(std::move(own));
  return out;
}

std::string list_fault(const std::string& file) {
  if (std::error_code unknown; !std::filesystem::exists(file, unknown)) return {};
  mbed::RevocationLists lists;
  const auto read = read_revocation_lists(file, lists);
  return read ? std::string() : read.error().detail;
}

ForgottenRevocations forgotten_revocations(const std::string& candidate, const std::string& present,
                                           const std::set<std::string>& trusted) {
  ForgottenRevocations out;
  auto lists = revoked_by_issuer(candidate);
  if (lists.empty()) return out;
  for (const auto& [issuer, now] : revoked_by_issuer(present)) {
    if (!lists.contains(issuer) && !trusted.contains(issuer)) continue;
    const RevokedSerials& next = lists[issuer];
    for (const std::string& serial : now.serials) {
      if (next.serials.contains(serial)) continue;
      out.serials.push_back(serial);
      out.superseded = out.superseded && next.dated > now.dated;
    }
  }
  return out;
}

}  // namespace ph::io

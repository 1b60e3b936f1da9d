#include "io/tls/revocation_order.h"

#include <algorithm>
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

}  // namespace

bool forgets_revocations(const std::string& candidate, const std::string& present) {
  const auto known = revoked_by_issuer(present);
  return std::ranges::any_of(revoked_by_issuer(candidate), [&](const auto& list) {
    const auto now = known.find(list.first);
    return now != known.end() && list.second.dated <= now->second.dated &&
           !std::ranges::includes(list.second.serials, now->second.serials);
  });
}

}  // namespace ph::io

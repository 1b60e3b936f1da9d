#include "daemon/tls_alarms.h"

#include <fmt/core.h>

#include "base/counted.h"
#include "base/printable.h"
#include "service/admin/access_api.h"

namespace ph {

void add_trust_alarms(const FleetParts& parts, std::vector<admin::Alarm>& to) {
  const WallTime now = parts.ports.loop.wall_now();
  const table::TableStore& tables = parts.assembly.storage().tables();
  const bool gets_revocations = parts.in_use().fleet.manager || !parts.in_use().fleet.upstream.empty() ||
                                (tables.shared() && !tables.scan(fleet::kEnrolmentPrefix).empty());
  const auto lists = known_lists_of(parts.tls);
  for (const io::KnownList& list : *lists)
    if (list.lost)
      to.push_back({"revocation_list_lost", list.file,
                    fmt::format("the file no longer revokes {}, which the node refuses only until its next start",
                                counted(list.serials.size(), "certificate"))});
  for (const auto& [use, context] : parts.tls) {
    for (const io::ExpiringAuthority& one : context->expiring_authorities(now))
      to.push_back({"authority_expires", "authority " + printable(one.name),
                    fmt::format("{} at {}, and from then on all its certificates are refused; it is in {}",
                                one.at <= now ? "expired" : "expires", admin::rfc3339(one.at), one.file)});
    for (const std::string& fault : context->unreadable_lists())
      to.push_back({"revocation_list_unreadable", context->options().ca_file, fault});
    if (!gets_revocations && context->trusts_issuer())
      to.push_back(
          {"revocations_missing", context->options().ca_file,
           "the file has the issuer of a fleet, but this node has neither fleet.upstream nor [fleet.manager]"});
  }
}

}  // namespace ph

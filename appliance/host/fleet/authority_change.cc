#include "host/fleet/authority_change.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/counted.h"
#include "base/join.h"
#include "base/printable.h"
#include "codec/json/read.h"
#include "io/api_client.h"
#include "io/tls/fleet_keys.h"
#include "service/fleet/api.h"

namespace ph::host {
namespace {

constexpr size_t kLeftBehindShown = 20;

/// Returns the authority of the node's present certificate, which each gateway that can connect today trusts.
std::string authority_in_use(const io::PkiPlace& place) {
  constexpr std::string_view kBegin = "-----BEGIN";
  std::string all = io::certificates_pem(place.ca).value_or("");
  const auto own = io::certificate_facts(io::certificates_pem(place.certificate).value_or(""));
  for (size_t at = all.find(kBegin); own && at != std::string::npos;) {
    const size_t next = all.find(kBegin, at + 1);
    const auto one = io::certificate_facts(all.substr(at, next - at));
    if (one && io::is_issued_by(own->der, one->der)) return one->pem;
    at = next;
  }
  return all;  // an intermediate one has issued it
}

}  // namespace

Result<> check_gateways_trust(const std::string& socket, const io::PkiPlace& place, bool manages,
                              const io::PkiAccepts& accepts) {
  const std::string present = authority_in_use(place);
  if (present.empty() || accepts(present)) return {};
  const auto answer = io::ask_api(socket, {.target = std::string(fleet::kAuthoritiesPath)}, 30s);
  if (!answer && manages)
    return fail(kGatewaysLeftBehind,
                "the node does not answer, so it is unknown whether its gateways trust this authority. Start it; "
                "--force does not wait for them");
  if (!answer || answer->status != 200) return {};
  std::vector<std::string> names;
  for_each_object(parse_object_or_empty(answer->body), "groups", [&](const boost::json::object& group) {
    const std::string trusted = text_field(group, "certificates");
    if (!trusted.empty() && accepts(trusted)) return;
    for (const std::string& name : text_list(group, "names")) names.push_back(printable(name));
  });
  if (names.empty()) return {};
  const size_t all = names.size();
  names.resize(std::min(all, kLeftBehindShown));
  return fail(kGatewaysLeftBehind,
              fmt::format("{} would refuse a certificate of this authority, and deliver nothing: {}{}. Roll it out as "
                          "`authorities`, and wait for them or revoke them; --force leaves them behind",
                          counted(all, "gateway"), join_texts(names), all > names.size() ? ", ..." : ""));
}

}  // namespace ph::host

#include "service/dashboard/browser.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/ascii.h"
#include "base/mask.h"
#include "core/security/address.h"
#include "service/admin/api_login.h"

namespace ph::dashboard {
namespace {

// Browsers accept a name with this prefix only over HTTPS and from the host itself, not from others in its domain.
constexpr ByteView kSecureCookie = "__Host-posthouse=";
constexpr ByteView kPlainCookie = "posthouse=";

bool is_known_host(ByteView field, const std::vector<std::string>& hosts) {
  if (field.starts_with('[')) return security::parse_address(field.substr(1, field.find(']') - 1)).has_value();
  std::string name = ascii_lower(field.substr(0, field.find(':')));
  if (name.ends_with('.')) name.pop_back();
  const auto matches = [&](const std::string& mask) { return mask_matches(ascii_lower(mask), name); };
  return !name.empty() && (name == "localhost" || security::parse_address(name) || std::ranges::any_of(hosts, matches));
}

ByteView cookie_value(const http::Request& request, ByteView prefix) {
  for (ByteView rest = request.fields.single("Cookie"); !rest.empty();) {
    const ByteView pair = rest.substr(0, rest.find(';'));
    if (pair.starts_with(prefix)) return pair.substr(prefix.size());
    rest.remove_prefix(std::min(rest.find_first_not_of("; ", pair.size()), rest.size()));
  }
  return {};
}

}  // namespace

http::Fields security_fields() {
  return {{"Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'"},
          {"X-Content-Type-Options", "nosniff"},
          {"Cross-Origin-Resource-Policy", "same-origin"},
          {"Referrer-Policy", "same-origin"},
          {"Cache-Control", "no-store"}};
}

std::optional<http::Response> refuse_foreign(const http::Request& request, const std::vector<std::string>& hosts) {
  // Load balancers send any Host with their health checks. These responses contain nothing but the phase of the node.
  const ByteView path = http::path_of(request.target);
  if (path == "/livez" || path == "/readyz" || path == "/readyz/sessions" ||
      path == "/api/v5/load_rebalance/availability_check")
    return std::nullopt;
  if (request.fields.count("Host") > 0 && !is_known_host(request.fields.single("Host"), hosts))
    return http::error_response(403, "UNKNOWN_HOST",
                                "the Host header is no name of this node; add the name to api.hosts");
  // Requests for images and scripts have no Origin. A link of another site may lead to the first page only.
  const ByteView site = request.fields.single("Sec-Fetch-Site");
  if (admin::is_foreign_page(request) || ((site == "cross-site" || site == "same-site") && path != "/"))
    return http::error_response(403, "FOREIGN_ORIGIN", "pages of other origins may not use this API");
  return std::nullopt;
}

bool is_confidential(const port::Peer& peer) {
  const auto address = security::address_of_peer(peer.address);
  return peer.encrypted || (address && address->is_loopback());
}

ByteView session_token(const http::Request& request, const port::Peer& peer) {
  if (!is_confidential(peer)) return {};
  const ByteView token = cookie_value(request, kSecureCookie);
  return token.empty() && !peer.encrypted ? cookie_value(request, kPlainCookie) : token;
}

std::string session_cookie(ByteView token, const http::Request& request, const port::Peer& peer) {
  // A proxy on this machine may have removed TLS.
  const bool secure = peer.encrypted || request.fields.single("Origin").starts_with("https:");
  return fmt::format("{}{}; Path=/; HttpOnly; SameSite=Strict{}{}", secure ? kSecureCookie : kPlainCookie, token,
                     secure ? "; Secure" : "", token.empty() ? "; Max-Age=0" : "");
}

}  // namespace ph::dashboard

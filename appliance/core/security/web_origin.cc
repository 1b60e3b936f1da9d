#include "core/security/web_origin.h"

#include <algorithm>

#include "base/ascii.h"
#include "core/security/address.h"

namespace ph::security {
namespace {

bool origin_fits(std::string_view allowed, std::string_view origin) {
  const size_t star = allowed.find("://*.");
  if (star == std::string_view::npos) return equal_ignoring_case(allowed, origin);
  const std::string_view scheme = allowed.substr(0, star + 3), rest = allowed.substr(star + 4);  // "https://", ".x.y"
  if (origin.size() <= scheme.size() + rest.size()) return false;
  const std::string_view front = origin.substr(scheme.size(), origin.size() - scheme.size() - rest.size());
  return equal_ignoring_case(origin.substr(0, scheme.size()), scheme) &&
         equal_ignoring_case(origin.substr(origin.size() - rest.size()), rest) &&
         front.find_first_of("/:@") == std::string_view::npos;
}

/// Browsers leave out the usual port of the scheme, and some libraries send it.
std::string_view without_usual_port(std::string_view origin) {
  const std::string_view usual = origin.starts_with("https://") ? ":443" : origin.starts_with("http://") ? ":80" : "";
  if (origin.ends_with(usual)) origin.remove_suffix(usual.size());
  return origin;
}

/// Returns "host:port"; empty for the origin "null" of files and sandboxed frames.
std::string_view origin_authority(std::string_view origin) {
  const size_t scheme = origin.find("://");
  return scheme == std::string_view::npos ? std::string_view() : origin.substr(scheme + 3);
}

std::string_view origin_host(std::string_view origin) {
  const std::string_view authority = origin_authority(origin);
  return authority.starts_with('[') ? authority.substr(1, authority.find(']') - 1)
                                    : authority.substr(0, authority.find(':'));
}

}  // namespace

bool origin_listed(std::string_view origin, const std::vector<std::string>& patterns) {
  return std::ranges::any_of(patterns, [&](const std::string& allowed) {
    return origin_fits(without_usual_port(allowed), without_usual_port(origin));
  });
}

bool origin_is_local(std::string_view origin) {
  const std::string host = ascii_lower(origin_host(origin));
  const auto address = parse_address(host);
  return address ? address->is_loopback() : host == "localhost" || host.ends_with(".localhost");
}

bool origin_is_listener(std::string_view origin, std::string_view host, bool encrypted) {
  return equal_ignoring_case(origin_authority(origin), host) && (encrypted || parse_address(origin_host(origin)));
}

}  // namespace ph::security

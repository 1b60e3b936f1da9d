// The variables by which other programs find their proxy. Upstreams ignore them, so a failure says so.
#pragma once

#include <cstdlib>
#include <string>

namespace ph::io {

/// Returns a note that names the variables that are set; empty if none is. Their values can contain a password.
inline std::string ignored_proxy_variables() {
  std::string names;
  for (const char* name :
       {"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy", "NO_PROXY", "no_proxy"}) {
    const char* const value = std::getenv(name);  // NOLINT(concurrency-mt-unsafe): no thread changes it
    if (value && *value != '\0') names.append(names.empty() ? "" : ", ").append(name);
  }
  return names.empty() ? names : "the node ignores " + names + " of its environment";
}

}  // namespace ph::io

// The rules for requests of browsers: Host, Origin, cookies, and the fields of all responses (docs/dashboard.md). Pure.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "port/network.h"
#include "service/http/router.h"

namespace ph::dashboard {

/// Returns the fields that each response on the network has, unless its handler sets them.
http::Fields security_fields();

/// Returns the refusal of a request with an unknown Host, or from a page of another origin. `hosts`: masks of the known
/// names. IP addresses are always known, because DNS rebinding needs a name.
std::optional<http::Response> refuse_foreign(const http::Request& request, const std::vector<std::string>& hosts);

/// Returns true if passwords and cookies of this peer cannot be read on the network.
bool is_confidential(const port::Peer& peer);

/// Returns the token in the session cookie; empty if there is none, or unless is_confidential().
ByteView session_token(const http::Request& request, const port::Peer& peer);
/// Returns the value of Set-Cookie. An empty token deletes the cookie.
std::string session_cookie(ByteView token, const http::Request& request, const port::Peer& peer);

}  // namespace ph::dashboard

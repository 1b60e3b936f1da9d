// The header Origin of a WebSocket, in which a browser names the site of the page that connects (RFC 6455 10.2). Pure.
//
// Any web page can make a browser connect to any address, also to the loopback of its machine. So a page gets the
// rights of an anonymous client only if it comes from that machine, or from a site that the listener lists.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace ph::security {

/// Returns true if a pattern such as "https://app.example" or "https://*.example" matches.
bool origin_listed(std::string_view origin, const std::vector<std::string>& patterns);

/// Returns true for localhost, the names below it (RFC 6761 6.3) and loopback addresses.
bool origin_is_local(std::string_view origin);

/// Returns true if the origin only repeats the header Host, as libraries like Paho do. A listener serves no pages, so
/// this is no browser, unless a site has pointed its own name at the listener (DNS rebinding). That is impossible with
/// an IP address, and with TLS.
bool origin_is_listener(std::string_view origin, std::string_view host, bool encrypted);

}  // namespace ph::security

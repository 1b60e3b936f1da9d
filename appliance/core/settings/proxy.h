// The value of upstream.proxy: "http://host:port" or "http://user:password@host:port". Pure.
#pragma once

#include <expected>
#include <string>
#include <string_view>

#include "core/settings/address.h"

namespace ph::settings {

struct ProxyUrl {
  HostPort at;
  std::string authorization;  // the value of the field Proxy-Authorization; empty: none
};

/// Returns a message for the operator on failure. It does not contain the password.
std::expected<ProxyUrl, std::string> parse_proxy_url(std::string_view text);

/// Returns the URL with a mark in place of its user name and password.
std::string without_login(std::string_view url);

}  // namespace ph::settings

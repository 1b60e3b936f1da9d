// URLs of servers of other products. Pure.
#pragma once

#include <expected>
#include <initializer_list>
#include <string>
#include <string_view>

namespace ph::settings {

struct ServerUrl {
  std::string scheme;   // "https"
  std::string address;  // "host:port"; the usual port of the scheme if the URL has none
  std::string path;     // with the query; "/" if the URL has none
  /// Returns true for schemes that mean TLS, such as https.
  bool tls() const { return scheme.ends_with('s') && scheme != "ws"; }
  bool websocket() const { return scheme.starts_with("ws"); }
};

/// Parses "https://host:port/path". Errors: another scheme than `schemes`, no valid host, an invalid path.
/// Without `schemes`, each known scheme is valid.
std::expected<ServerUrl, std::string> parse_server_url(std::string_view text,
                                                       std::initializer_list<std::string_view> schemes = {});

/// Returns the URL without the values of its query, which often has a token.
std::string without_query(std::string_view url);

}  // namespace ph::settings

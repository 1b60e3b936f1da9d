#include "core/settings/proxy.h"

#include "base/base64.h"
#include "codec/http/url.h"
#include "core/settings/secrets.h"
#include "core/settings/server_url.h"

namespace ph::settings {
namespace {

constexpr std::string_view kProxyScheme = "http://";
constexpr size_t kProxyUrlMax = 2048;

}  // namespace

std::expected<ProxyUrl, std::string> parse_proxy_url(std::string_view text) {
  if (!text.starts_with(kProxyScheme)) return std::unexpected("must begin with http://");
  if (text.size() > kProxyUrlMax) return std::unexpected("is too long");
  text.remove_prefix(kProxyScheme.size());
  ProxyUrl out;
  if (const size_t at = text.rfind('@'); at != text.npos) {
    const auto login = http::percent_decode(text.substr(0, at));
    if (!login) return std::unexpected("has a % without two hexadecimal digits; write %25 for the character itself");
    out.authorization = "Basic " + security::base64_encode(login->contains(':') ? *login : *login + ":");
    text.remove_prefix(at + 1);
  }
  const auto url = parse_server_url(std::string(kProxyScheme).append(text), {"http"});
  if (!url || url->path != "/") return std::unexpected("must be like \"http://proxy.example:3128\"");
  out.at = parse_host_port(url->address, false).value();
  return out;
}

std::string without_login(std::string_view url) {
  const size_t at = url.rfind('@');
  if (at == url.npos) return std::string(url);
  const bool has_scheme = url.starts_with(kProxyScheme) || url.starts_with("https://");
  return std::string(url.substr(0, has_scheme ? url.find("//") + 2 : 0)).append(kSecretMark).append(url.substr(at));
}

}  // namespace ph::settings

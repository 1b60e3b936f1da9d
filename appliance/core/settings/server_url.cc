#include "core/settings/server_url.h"

#include <algorithm>
#include <utility>

#include "base/ascii.h"
#include "core/settings/address.h"

namespace ph::settings {
namespace {

std::string_view usual_port(std::string_view scheme) {
  static constexpr std::pair<std::string_view, std::string_view> kPorts[] = {
      {"http", "80"}, {"https", "443"},  {"mqtt", "1883"},   {"mqtts", "8883"}, {"ws", "80"},
      {"wss", "443"}, {"kafka", "9092"}, {"kafkas", "9093"}, {"syslog", "514"}, {"syslogs", "6514"}};
  const auto* found = std::ranges::find(kPorts, scheme, &std::pair<std::string_view, std::string_view>::first);
  return found == std::end(kPorts) ? "0" : found->second;
}

std::string list_of(std::initializer_list<std::string_view> schemes) {
  std::string out;
  for (const std::string_view& scheme : schemes)
    out.append(out.empty() ? "" : &scheme == schemes.end() - 1 ? " or " : ", ").append(scheme).append("://");
  return out;
}

}  // namespace

std::expected<ServerUrl, std::string> parse_server_url(std::string_view text,
                                                       std::initializer_list<std::string_view> schemes) {
  const size_t colon = text.find("://");
  const std::string_view scheme = text.substr(0, colon == text.npos ? 0 : colon);
  if (std::empty(schemes) && usual_port(scheme) == "0") return std::unexpected("has no known scheme");
  if (!std::empty(schemes) && std::ranges::find(schemes, scheme) == schemes.end())
    return std::unexpected("must begin with " + list_of(schemes));
  const std::string_view rest = text.substr(colon + 3);
  const size_t slash = std::min(rest.find_first_of("/?"), rest.size());
  ServerUrl out{std::string(scheme), std::string(rest.substr(0, slash)), std::string(rest.substr(slash))};
  if (!out.path.starts_with('/')) out.path.insert(0, "/");
  // RFC 6874 writes the '%' before an interface as "%25". A zone of digits is the number of an interface.
  if (const size_t zone = out.address.find("%25"); zone != out.address.npos && is_letter(out.address[zone + 3]))
    out.address.erase(zone + 1, 2);
  const size_t bracket = out.address.rfind(']');
  if (out.address.find(':', bracket == out.address.npos ? 0 : bracket) == out.address.npos)
    out.address.append(":").append(usual_port(scheme));
  if (const auto parsed = parse_host_port(out.address, false); !parsed) return std::unexpected(parsed.error());
  if (!std::ranges::all_of(out.path, [](char c) { return c > ' ' && c < 0x7F && c != '#'; }))
    return std::unexpected("the path has white space or odd characters in it");
  return out;
}

std::string without_query(std::string_view url) {
  const size_t query = url.find('?');
  return query == url.npos ? std::string(url) : std::string(url.substr(0, query)) + "?(secret)";
}

}  // namespace ph::settings

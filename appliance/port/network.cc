#include "port/network.h"

#include "core/settings/address.h"

namespace ph::port {

Result<Endpoint> parse_endpoint(std::string_view text) {
  auto parsed = settings::parse_host_port(text, true);
  if (!parsed) return fail(net_errors::bad_address, std::move(parsed.error()));
  return Endpoint{std::move(parsed->host), parsed->port};
}

std::string connection_cause(const Error& why) {
  const auto after_address = why.detail.find(": ");
  std::string rest = after_address == why.detail.npos ? std::string() : why.detail.substr(after_address + 2);
  if (why.code == net_errors::refused) return "connection refused";
  if (why.code == net_errors::reset) return "the connection was reset";
  if (why.code == net_errors::name) return "name not found" + (rest.empty() ? rest : " (" + rest + ")");
  if (why.code == net_errors::timeout) {
    const bool known = rest.empty() || rest == "no answer" || why.os_error != 0;  // the system's text means the same
    return known ? "no answer" : "no answer (" + rest + ")";
  }
  if (why.code == net_errors::closed) return "the peer closed the connection" + (rest.empty() ? rest : ": " + rest);
  return rest.empty() ? why.to_string() : rest;
}

}  // namespace ph::port

// Lookups of A, AAAA and SRV records (RFC 2782). Priorities and weights are ignored, because a node asks all addresses.
// This file is compiled alone, because <resolv.h> defines macros with common names.
#include <arpa/inet.h>
#include <resolv.h>

#include <array>

#include "io/cluster_host.h"

namespace ph::io {
namespace {

constexpr size_t kRecordsMax = 16;  // of one name and type

/// Appends the addresses, or the targets of SRV records.
void query(res_state resolver, const port::Endpoint& name, ns_type type, std::vector<port::Endpoint>& to) {
  constexpr int kPortOffset = 4, kTargetOffset = 6;
  std::vector<unsigned char> bytes(NS_MAXMSG);
  const int size = ::res_nsearch(resolver, name.host.c_str(), ns_c_in, type, bytes.data(), NS_MAXMSG);
  ns_msg message{};
  if (size < 0 || size > NS_MAXMSG || ::ns_initparse(bytes.data(), size, &message) != 0) return;
  const size_t end = to.size() + kRecordsMax;
  ns_rr record{};
  for (int i = 0; to.size() < end && ::ns_parserr(&message, ns_s_an, i, &record) == 0; ++i) {
    if (record.type != type) continue;
    std::array<char, NS_MAXDNAME> text{};
    if (type == ns_t_srv) {
      if (record.rdlength > kTargetOffset &&
          ::dn_expand(bytes.data(), bytes.data() + size, record.rdata + kTargetOffset, text.data(), text.size()) > 0)
        to.push_back({std::string(text.data()) + ".", static_cast<uint16_t>(::ns_get16(record.rdata + kPortOffset))});
    } else if (record.rdlength == (type == ns_t_a ? NS_INADDRSZ : NS_IN6ADDRSZ)) {
      to.push_back(
          {::inet_ntop(type == ns_t_a ? AF_INET : AF_INET6, record.rdata, text.data(), text.size()), name.port});
    }
  }
}

}  // namespace

Result<std::vector<port::Endpoint>> look_up_records(const port::Endpoint& name, const std::string& server) {
  struct __res_state state{};
  if (::res_ninit(&state) != 0) return fail(port::net_errors::name, "the resolver cannot be configured");
  const std::unique_ptr<struct __res_state, void (*)(res_state)> resolver(&state, [](res_state s) { ::res_nclose(s); });
  if (!server.empty()) {
    PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(server));
    state.nscount = 1;
    state.nsaddr_list[0] = {.sin_family = AF_INET, .sin_port = htons(at.port)};
    if (::inet_pton(AF_INET, at.host.c_str(), &state.nsaddr_list[0].sin_addr) != 1)
      return fail(port::net_errors::name, "the name server " + server + " is no IPv4 address");
  }
  std::vector<port::Endpoint> hosts, out;
  if (name.port == 0)
    query(resolver.get(), name, ns_t_srv, hosts);
  else
    hosts.push_back(name);
  for (const port::Endpoint& host : hosts)
    for (const ns_type type : {ns_t_a, ns_t_aaaa}) query(resolver.get(), host, type, out);
  if (out.empty()) return fail(port::net_errors::name, name.host + ": DNS has no address");
  return out;
}

}  // namespace ph::io

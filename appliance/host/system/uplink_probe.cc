#include "host/system/uplink_probe.h"

#include <fmt/core.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <sstream>

#include "base/join.h"
#include "core/settings/proxy.h"
#include "core/settings/server_url.h"
#include "host/helper/command.h"
#include "host/helper/descriptor.h"
#include "io/resolver.h"

namespace ph::host {
namespace {

constexpr size_t kProbedTargetsMax = 3;    // in one check
constexpr Duration kProbeTimeoutMax = 5s;  // three SYNs; an idle modem needs seconds to wake up

/// Returns the hosts to which the node itself connects.
std::vector<settings::HostPort> upstream_hosts(const settings::Settings& settings) {
  std::vector<settings::HostPort> out;
  for (const settings::Upstream& upstream : settings.upstreams) {
    if (const auto proxy = settings::parse_proxy_url(upstream.proxy)) {
      out.push_back(proxy->at);
      continue;
    }
    for (const settings::Address& one : upstream.addresses) {
      const auto url = settings::parse_server_url(one.address);
      if (const auto at = settings::parse_host_port(url ? url->address : one.address, false)) out.push_back(*at);
    }
  }
  return out;
}

}  // namespace

void UplinkProbe::follow(const settings::Settings& settings, const settings::System& system) {
  interval_ = system.uplink_check;
  const std::vector<settings::HostPort> upstreams = upstream_hosts(settings);
  std::set<std::string> hosts;
  for (const settings::HostPort& at : upstreams)
    if (!security::parse_address(at.host)) hosts.insert(at.host);
  refresh(hosts);
  targets_.clear();
  for (const settings::HostPort& at : upstreams) {
    const auto literal = security::parse_address(at.host);
    for (const security::Address& address : literal ? std::vector{*literal} : names_[at.host])
      targets_.insert({address, at.port});
  }
  name_servers_.clear();
  if (!unresolved()) return;
  for (const std::string& server : system.dns)
    if (const auto address = security::parse_address(server.substr(0, server.find('#'))))
      name_servers_.insert({*address, static_cast<uint16_t>(server.contains('#') ? 853 : 53)});
}

bool UplinkProbe::unresolved() const {
  return std::ranges::any_of(names_, [](const auto& name) { return name.second.empty(); });
}

void UplinkProbe::refresh(const std::set<std::string>& hosts) {
  if (lookup_.valid() && lookup_.wait_for(0s) == std::future_status::ready)
    for (auto& [host, addresses] : lookup_.get()) names_[host] = std::move(addresses);
  std::erase_if(names_, [&](const auto& name) { return !hosts.contains(name.first); });
  // Queries can cross a metered uplink, too.
  const bool due = ++rounds_since_lookup_ >= (failed_ || unresolved() ? kNeededBackupRounds : kIdleBackupRounds);
  if (lookup_.valid() || (!due && names_.size() == hosts.size())) return;
  rounds_since_lookup_ = 0;
  failed_ = false;
  lookup_ = std::async(std::launch::async, [hosts] {
    Names found;
    for (const std::string& host : hosts)
      for (const auto& one : io::look_up(host).value_or(io::Addresses{}))
        if (const auto address = security::parse_address(one.to_string())) found[host].push_back(*address);
    return found;
  });
}

bool UplinkProbe::reaches(const std::string& uplink, const UplinkRouting& routing) {
  std::vector<Target> far;
  const auto is_far = [&](const Target& target) { return routing.needs_uplink(target.address); };
  std::ranges::copy_if(targets_, std::back_inserter(far), is_far);
  // After a start with a dead uplink, no name resolves before the failover.
  if (far.empty()) std::ranges::copy_if(name_servers_, std::back_inserter(far), is_far);
  if (far.empty() || has_traffic(routing.sockets_of(uplink), far)) return true;
  std::erase_if(far, [&](const Target& target) { return !routing.leads_to(uplink, target.address); });
  // All uplinks begin with the same target, so that dead receivers make none of them seem better than another.
  std::vector<Target> tried;
  if (answered_ && std::erase(far, *answered_) > 0) tried.push_back(*answered_);
  std::ranges::shuffle(far, random_);
  tried.insert(tried.end(), far.begin(), far.end());
  tried.resize(std::min(tried.size(), kProbedTargetsMax));
  const auto found = std::ranges::find_if(tried, [&](const Target& target) { return answers(uplink, target); });
  if (found != tried.end()) answered_ = *found;
  if (found == tried.end() && uplink == routing.selected()) failed_ = true;
  return found != tried.end();
}

/// Returns whether a connection got an ACK within the interval. That costs no byte, and holds on a link whose queue is
/// so full that a probe would be lost.
bool UplinkProbe::has_traffic(const std::string& sockets, const std::vector<Target>& targets) const {
  if (sockets.empty()) return false;
  std::vector<std::string> peers;
  for (const Target& target : targets)
    peers.push_back(fmt::format("dst {}:{}", in_socket_filter(target.address), target.port));
  const std::string filter = fmt::format("( {} ) and ( {} )", sockets, join_texts(peers, " or "));
  std::istringstream lines(run_checked({"ss", "-Htni", "--oneline", "state", "established", filter}).value_or(""));
  constexpr std::string_view kAge = " lastack:";  // in milliseconds; ss omits a zero
  for (std::string line; std::getline(lines, line);) {
    const size_t at = line.find(kAge);
    if (at == line.npos || std::strtoll(line.c_str() + at + kAge.size(), nullptr, 10) < interval_ / 1ms) return true;
  }
  return false;
}

/// Sends SYN, and answers SYN-ACK with RST. Without the last ACK of the handshake, the server's program sees nothing.
bool UplinkProbe::answers(const std::string& uplink, const Target& target) const {
  const Descriptor probe(::socket(AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const int off = 0;
  const linger reset{.l_onoff = 1, .l_linger = 0};
  const auto set = [&](int level, int option, const void* value, size_t size) {
    return ::setsockopt(probe.get(), level, option, value, static_cast<socklen_t>(size)) == 0;
  };
  if (!set(SOL_SOCKET, SO_BINDTODEVICE, uplink.data(), uplink.size()) ||
      !set(SOL_SOCKET, SO_LINGER, &reset, sizeof reset) || !set(IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off) ||
      !set(IPPROTO_TCP, TCP_QUICKACK, &off, sizeof off))
    return false;
  sockaddr_in6 to{.sin6_family = AF_INET6, .sin6_port = htons(target.port)};
  std::memcpy(&to.sin6_addr, target.address.bytes.data(), sizeof to.sin6_addr);
  if (::connect(probe.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0 && errno != EINPROGRESS)
    return false;
  pollfd event{probe.get(), POLLOUT, 0};
  return ::poll(&event, 1, static_cast<int>(std::min(interval_, kProbeTimeoutMax) / 1ms)) == 1 &&
         event.revents == POLLOUT;
}

}  // namespace ph::host

#include "io/listen_address.h"

#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <mutex>
#include <set>

#include "base/log.h"
#include "io/clock.h"
#include "io/descriptor.h"
#include "io/listen_faults.h"
#include "io/net_error.h"
#include "io/socket_address.h"

namespace ph::io {
namespace {

using asio::ip::address_v4;
using asio::ip::address_v6;
using asio::ip::tcp;

constexpr Duration kUpdateInterval = 1s;
// Between the lookups of a name. While a listener waits, it is a quarter of the time so far: a VPN that is late at boot
// is found at once, and one that is down for weeks costs little on a metered link.
constexpr Duration kWaitingLookupMax = 30s, kServingLookup = 60s;

/// The listeners of this process. A port belongs to the process, and not to one of its loops.
struct Registry {
  std::mutex mutex;
  std::set<const ListenAddress*> all;
};

Registry& registry() {
  static Registry the_one;
  return the_one;
}

/// Returns true for the errors of an absent address, of a kernel without IPv6, and of an absent interface in
/// "fe80::1%eth0".
bool means_absent(int os_error) {
  return os_error == EADDRNOTAVAIL || os_error == EAFNOSUPPORT || os_error == ENODEV || os_error == EINVAL;
}

/// Returns the addresses of a host that needs no lookup. `localhost` needs none (RFC 6761 6.3): many hosts files lack
/// one of its addresses, and the defaults of access rely on it being loopback.
std::optional<Addresses> fixed_addresses(const std::string& host) {
  if (host == "localhost") return Addresses{address_v4::loopback(), address_v6::loopback()};
  if (host.empty())
    return is_own_address(address_v6::any()) ? Addresses{address_v6::any()} : Addresses{address_v4::any()};
  boost::system::error_code no_number;
  const auto number = asio::ip::make_address(host, no_number);
  return no_number ? std::nullopt : std::optional(Addresses{number});
}

/// A name server that blocks a name answers with 0.0.0.0, which must not open the listener to all networks.
Result<Addresses> without_wildcards(Result<Addresses> found, const std::string& host) {
  if (!found) return found;
  std::erase_if(*found, [](const auto& address) { return address.is_unspecified(); });
  if (found->empty()) return fail(port::net_errors::name, host + ": has no address");
  return found;
}

/// Returns true if the machine cannot lose the host.
bool is_permanent(const std::string& host) {
  const auto fixed = fixed_addresses(host);
  return fixed && (fixed->front().is_unspecified() || (fixed->front().is_v4() && fixed->front().is_loopback()));
}

}  // namespace

Result<Addresses> listen_addresses(const std::string& host) {
  if (auto fixed = fixed_addresses(host)) return std::move(*fixed);
  return without_wildcards(look_up(host), host);
}

bool is_own_address(const asio::ip::address& address) {
  const tcp::endpoint at(address, 0);
  const Descriptor probe(::socket(at.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!probe.open()) return !means_absent(errno);
  const int on = 1;
  (void)::setsockopt(probe.get(), IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
  return ::bind(probe.get(), at.data(), static_cast<socklen_t>(at.size())) == 0 || !means_absent(errno);
}

void permit_absent_address(int descriptor) {
  const int on = 1;
  // The option also applies to IPv6. If a sandbox refuses it, ListenAddress repeats the bind.
  (void)::setsockopt(descriptor, IPPROTO_IP, IP_FREEBIND, &on, sizeof on);
}

std::string absence_text(const std::string& host, const Result<Addresses>& addresses) {
  return addresses ? host + " is no address of this machine" : "cannot resolve " + addresses.error().detail;
}

std::map<std::string, std::string> listen_faults() {
  const std::lock_guard lock(registry().mutex);
  std::map<std::string, std::string> out;
  for (const ListenAddress* each : registry().all)
    if (!each->fault().empty()) out.emplace(each->local().to_string(), each->fault());
  return out;
}

ListenAddress::ListenAddress(LoopState& loop, port::Endpoint at, Transport transport, Open open)
    : at_(std::move(at)), transport_(transport), open_(std::move(open)), timer_(loop.timers) {
  const auto fixed = fixed_addresses(at_.host);
  if (!fixed)
    name_ = ListenName::of(at_.host);
  else if (at_.host.empty())
    at_.host = fixed->front().to_string();
}

ListenAddress::~ListenAddress() {
  const std::lock_guard lock(registry().mutex);
  registry().all.erase(this);
}

Result<Addresses> ListenAddress::wanted() const {
  return name_ ? without_wildcards(name_->addresses(), at_.host) : listen_addresses(at_.host);
}

Result<> ListenAddress::bind() {
  if (name_) {
    name_->refresh(kUpdateInterval);
    name_->await();
  }
  const auto addresses = wanted();
  // The workers of the broker may find different addresses of a name free, so they open them one after the other.
  const bool asks_siblings = name_ || (addresses && addresses->size() > 1);
  std::unique_lock lock(registry().mutex, std::defer_lock);
  if (asks_siblings) lock.lock();
  const Outcome outcome = open_sockets(addresses.value_or(Addresses()), false, asks_siblings);
  if (outcome.obstacle && !outcome.serves) return std::unexpected(*outcome.obstacle);
  if (at_.port == 0)  // no client could learn a port that is chosen later
    return std::unexpected(addresses ? net_error(at_.to_string(), EADDRNOTAVAIL) : addresses.error());
  if (!asks_siblings) lock.lock();
  registry().all.insert(this);
  note(addresses, outcome);
  return {};
}

void ListenAddress::follow() {
  if (!fault_.empty() || !is_permanent(at_.host)) timer_.start(kUpdateInterval, [this] { update(); });
}

void ListenAddress::update() {
  const Duration waited = steady_now() - waits_since_;
  if (name_) name_->refresh(fault_.empty() ? kServingLookup : std::min<Duration>(waited / 4, kWaitingLookupMax));
  const auto addresses = wanted();
  {
    const std::lock_guard lock(registry().mutex);
    note(addresses, open_sockets(addresses.value_or(Addresses()), true, true));
  }
  follow();
}

/// Closes the sockets at other addresses; their connections stay.
ListenAddress::Outcome ListenAddress::open_sockets(const Addresses& addresses, bool late, bool asks_siblings) {
  std::erase_if(sockets_, [&](const auto& socket) {
    return std::ranges::count(addresses, socket.first) == 0 || (late && yields(socket.first));
  });
  Outcome out;
  for (const asio::ip::address& address : addresses) {
    if (!sockets_.contains(address)) {
      Opening opening{{address, at_.port}, late, std::nullopt};
      if (late && yields(address))
        opening.held = false;
      else if (asks_siblings)
        opening.held = any_sibling([&](const ListenAddress& other) { return other.sockets_.contains(address); });
      auto socket = open_(opening);
      if (!socket && !means_absent(socket.error()) && !out.obstacle)
        out.obstacle =
            net_error(address_text(opening.at) + (transport_ == Transport::udp ? " (UDP)" : ""), socket.error());
      if (!socket) continue;
      if (at_.port == 0) at_.port = end_of((*socket)->descriptor(), ::getsockname).value_or(opening.at).port();
      sockets_.emplace(address, std::move(*socket));
    }
    out.serves = out.serves || is_own_address(address);
  }
  return out;
}

/// Applies `test` to the other listeners with the same endpoint. Requires the mutex.
bool ListenAddress::any_sibling(const std::function<bool(const ListenAddress&)>& test) const {
  return std::ranges::any_of(registry().all, [&](const ListenAddress* other) {
    return other != this && other->at_ == at_ && other->transport_ == transport_ && test(*other);
  });
}

/// A reload adds a listener at a number that another one has by its name. The new one must be able to join, because it
/// may replace the old one. If both stay, the kernel would give each client the rules of either. So the name gives the
/// address up, and raises its alarm; of two names, the later one in the alphabet. Requires the mutex.
bool ListenAddress::yields(const asio::ip::address& address) const {
  return name_ && std::ranges::any_of(registry().all, [&](const ListenAddress* other) {
           return other->at_.port == at_.port && other->transport_ == transport_ && other->sockets_.contains(address) &&
                  (!other->name_ || other->at_.host < at_.host);
         });
}

/// Sets the fault, and logs a change once for all workers. Requires the mutex.
void ListenAddress::note(const Result<Addresses>& addresses, const Outcome& outcome) {
  std::string fault = outcome.serves ? "" : absence_text(at_.host, addresses);
  if (outcome.obstacle) fault = outcome.obstacle->to_string();
  if (fault == fault_) return;
  if (fault_.empty()) waits_since_ = steady_now();
  fault_ = std::move(fault);
  if (any_sibling([this](const ListenAddress& other) { return other.fault_ == fault_; })) return;
  if (fault_.empty())
    log_info("listener_resumed", {{"address", at_.to_string()}});
  else
    log_warn("listener_waits", {{"address", at_.to_string()}, {"reason", fault_}});
}

}  // namespace ph::io

#include "daemon/fleet_takeover.h"

#include <algorithm>
#include <utility>

#include "daemon/gateway_sessions.h"
#include "io/tls/fleet_keys.h"
#include "service/fleet/takeover_api.h"
#include "service/link/command_switch.h"

namespace ph {
namespace {

constexpr Duration kDirectConnectTimeout = 5s;

}  // namespace

FleetTakeover::FleetTakeover(const node::Assembly& assembly, const node::Ports& ports, const TlsContexts& tls,
                             const fleet::Jobs& jobs, fleet::StandbyCopy::Seal seal, std::function<void()> on_change)
    : assembly_(assembly),
      ports_(ports),
      tls_(tls),
      tables_(assembly.storage().tables()),
      on_change_(std::move(on_change)),
      succession_(*this, tables_, ports.crypto, jobs),
      source_(tables_, ports.loop),
      copy_(*this, succession_, tables_, ports.loop, std::move(seal)),
      lost_(assembly.events(), assembly.storage(), ports),
      reloads_(assembly.events().watch([this](bool open) {
        if (open) redirect_commands();
      })),
      managers_(tables_.watch(fleet::kManagerPrefix, [this](const table::Keys&) {
        assembly_.storage().gateways().configure(list_options());
      })) {}

bool FleetTakeover::is_here(const std::string& name) const {
  const port::Peers* const peers = assembly_.peers();
  return name == in_use().node.name ||
         (peers && std::ranges::count(peers->nodes(), name, &port::Peers::Node::name) > 0);
}

// --- requests

relay::Upstream* FleetTakeover::link_named(const std::string& upstream) const {
  if (assembly_.events().changing()) return nullptr;
  for (relay::Upstream* link : assembly_.events().targets().links())
    if (link->name() == upstream) return link;
  return nullptr;
}

bool FleetTakeover::connected(const std::string& upstream) const {
  const relay::Upstream* const link = link_named(upstream);
  return link && link->connected();
}

relay::Requester* FleetTakeover::requester(const fleet::Path& path) {
  if (path.addresses.empty()) {
    relay::Upstream* const link = link_named(path.upstream);
    return link ? &link->requester() : nullptr;
  }
  if (const auto known = direct_.find(path); known != direct_.end()) return known->second.get();
  relay::Requester::Options options{.connect = {.tls = tls_.at(TlsUse{}), .connect_timeout = kDirectConnectTimeout},
                                    .lacks_link = [](size_t) { return true; }};
  for (const std::string& address : path.addresses)
    if (const auto endpoint = port::parse_endpoint(address)) options.receivers.push_back(*endpoint);
  if (options.receivers.empty()) return nullptr;
  return (direct_[path] = std::make_unique<relay::Requester>(std::move(options), ports_.loop, ports_.network)).get();
}

void FleetTakeover::ask(const fleet::Path& path, link::Ask ask, fleet::Way way, link::OnAnswer done) {
  using By = TlsUse::By;
  const By by = way == fleet::Way::anonymous ? By::enrolment : way == fleet::Way::undated ? By::time : By::links;
  const auto tls = tls_.find({.by = by});
  relay::Requester* const to = tls == tls_.end() ? nullptr : requester(path);
  if (!to)
    return ports_.loop.post(
        [done = std::move(done)] { done(link::Answer::unavailable("fleet.upstream is not open")); });
  if (way == fleet::Way::link) return to->ask(std::move(ask), std::move(done));
  to->ask_alone(std::move(ask), tls->second, std::move(done));
}

/// It has had the issuer's key. A datacenter that has only stood by may revoke nothing.
bool FleetTakeover::is_from_former_manager(const link::Ask& ask) const {
  const auto& takeover = succession_.takeover();
  if (ask.hops > 0 || !takeover || tables_.find(fleet::kEnrolmentPrefix + ask.origin)) return false;
  return tables_.find(fleet::kManagerPrefix + ask.origin) || std::ranges::count(takeover->former, ask.origin) > 0;
}

bool FleetTakeover::serve(const link::Ask& ask, const link::OnAnswer& done) {
  const bool manages = succession_.following().manages;
  if (ask.kind == fleet::kTakeoverAsk)
    succession_.serve(ask, done);
  else if (ask.kind == fleet::kCopyAsk && manages)
    source_.serve(ask, succession_.serial(), done);
  else if (ask.kind == fleet::kReturnedDevicesAsk && manages && !is_from_former_manager(ask))
    done(link::Answer::refused("only a former manager returns revocations"));
  else if (!manages && (ask.kind == fleet::kCopyAsk || in_use().fleet.manager))
    done(link::Answer::unavailable(fleet::standby_refusal(succession_)));
  else
    return false;
  return true;
}

// --- the effects of a takeover

void FleetTakeover::configure() {
  direct_.clear();  // they have the previous TLS context
  succession_.configure();
}

void FleetTakeover::followed() {
  direct_.clear();
  source_.reset();
  copy_.reset();
  redirect_commands();
  on_change_();
}

void FleetTakeover::redirect_commands() const {
  if (assembly_.events().changing() || !succession_.takeover()) return;
  const fleet::Following& following = succession_.following();
  relay::CommandSwitch::Takeover out{.former = {following.former.begin(), following.former.end()}};
  // A connection carries one channel of this node, so the successor can stand in for only one upstream.
  const auto subscribes = [&](const settings::Upstream& one) {
    return !one.mqtt.subscriptions.empty() &&
           (out.former.contains(one.name) || one.name == following.to_manager.upstream);
  };
  if (std::ranges::count_if(assembly_.events().settings().upstreams, subscribes) <= 1)
    out.successor = following.to_manager.upstream;
  const Duration lasted =
      std::clamp<Duration>(ports_.loop.wall_now() - succession_.learnt(), 0s, std::chrono::days(30));
  if (following.manages) out.manages_since = ports_.loop.now() - lasted;
  if (relay::CommandSwitch* const commands = assembly_.events().targets().commands()) commands->follow(std::move(out));
}

void FleetTakeover::tick() {
  succession_.tick();
  copy_.tick();
  const fleet::Following& following = succession_.following();
  if (following.manages) source_.tick(in_use().node.name, [this] { return own_row(); });
  // The plan key may drop events only where it could also do so with a template.
  lost_.tick(in_use().fleet.allows("config") ? node::LostQueues::Policy{following.former, following.to_manager.upstream,
                                                                        !succession_.drops_queued()}
                                             : node::LostQueues::Policy{});
}

// --- the settings that outlast a manager

fleet::Options FleetTakeover::list_options() const {
  fleet::Options out = in_use().fleet.list;
  if (!out.watches.empty() || (!succession_.following().stands_by && !succession_.takeover())) return out;
  for (const fleet::ManagerRow::Watch& watch : fleet::latest_manager(tables_).watches) {
    const uint64_t ms = std::clamp<uint64_t>(watch.silent_after_ms, 15s / 1ms, std::chrono::days(365) / 1ms);
    out.watches.push_back({watch.name, std::chrono::milliseconds(ms)});
  }
  return out;
}

fleet::ManagerRow FleetTakeover::own_row() const {
  fleet::ManagerRow out{.takeover = succession_.serial()};
  for (const fleet::Watch& watch : assembly_.storage().gateways().options().watches)
    out.watches.push_back({watch.name, static_cast<uint64_t>(watch.silent_after / 1ms)});
  if (const auto& receiver = in_use().receiver)
    for (const settings::Peer& peer : receiver->peers)
      if (!peer.commands.empty())
        out.grants.push_back({peer.name, peer.commands, static_cast<uint64_t>(peer.command_expiry / 1ms)});
  return out;
}

std::vector<std::string> FleetTakeover::present_addresses(std::vector<std::string> addresses) const {
  const auto& takeover = succession_.takeover();
  if (!takeover) return addresses;
  const std::vector<std::string> former = copied_from();
  if (std::erase_if(addresses, [&](const std::string& one) { return std::ranges::count(former, one) > 0; }) == 0)
    return addresses;
  for (const std::string& own : takeover->addresses)
    if (std::ranges::count(addresses, own) == 0) addresses.push_back(own);
  return addresses;
}

void FleetTakeover::add_routes(http::Router& router, const fleet::Revocations& revocations) {
  const auto own_file = [this](std::string settings::Tls::* file) {
    const auto& tls = in_use().tls;
    return tls ? io::certificates_pem((*tls).*file).value_or("") : "";
  };
  fleet::add_takeover_routes(
      router,
      {*this, succession_, copy_, tables_, assembly_.storage().gateways(), revocations, ports_.crypto, ports_.loop,
       [own_file](const std::string& host) { return io::names_host(own_file(&settings::Tls::cert), host); },
       [this](std::function<void()> done) { open_gateway_sessions(assembly_, std::move(done)); },
       [own_file] { return own_file(&settings::Tls::ca); }});
}

}  // namespace ph

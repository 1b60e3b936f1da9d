#include "service/cluster/multiplexer.h"

#include <algorithm>

#include "base/log.h"
#include "service/broker/worker_messages.h"

namespace ph::cluster {
namespace {

constexpr Duration kReportInterval = 500ms;
constexpr Duration kClockOffsetMin = 1s;  // a smaller one may be the error of its measurement

}  // namespace

Multiplexer::Multiplexer(Options options, port::Loop& loop, port::Network& network, port::Loop& event_loop)
    : options_(std::move(options)),
      loop_(loop),
      network_(network),
      event_loop_(event_loop),
      calls_(options_.node_name, options_.peer_timeout, event_loop,
             [this](const std::string& node, peer::NodePacket packet) {
               loop_.post([this, node, posted = std::move(packet)] { send_call(node, posted); });
             }),
      preloads_(loop, [this](uint32_t node, Channel channel, const peer::NodePacket& packet) {
        send(hosts_[node], channel, pack(packet), 0, 0);
      }) {
  hosts_.push_back({options_.node_name, 0, PeerState::up, true});
  for (const PeerOptions& member : options_.peers)
    hosts_.push_back({member.name, static_cast<uint32_t>(hosts_.size())});
  calls_.set_members(options_.peers);
}

Result<> Multiplexer::start(uint64_t incarnation) {
  transport_ = Transport::make(options_, incarnation, loop_, network_, *this);
  ticker_->start(kReportInterval, [this] { tick(); });
  return transport_->start();
}

void Multiplexer::stop() {
  ticker_->cancel();
  if (transport_) transport_->stop();
}

void Multiplexer::remove(ShardLinks& links) {
  links.disable();
  std::erase(shards_, &links);
}

// --- members

void Multiplexer::set_members(const std::vector<PeerOptions>& members) {
  for (uint32_t node = 1; node < hosts_.size(); ++node)
    if (std::ranges::count(members, hosts_[node].name, &PeerOptions::name) == 0) set_member(node, {});
  for (const PeerOptions& member : members) {
    auto at = std::ranges::find(hosts_, member.name, &Host::name);
    if (at == hosts_.end()) at = std::ranges::find(hosts_, "", &Host::name);
    if (at != hosts_.begin()) set_member(static_cast<uint32_t>(at - hosts_.begin()), member);
  }
}

void Multiplexer::set_member(uint32_t node, const PeerOptions& member) {
  if (node == hosts_.size()) {
    hosts_.emplace_back();
    options_.peers.emplace_back();
  }
  options_.peers[node - 1] = member;
  if (transport_) transport_->update_peer(node);
  if (hosts_[node].name == member.name) return;
  if (hosts_[node].connected) on_disconnected(node);
  hosts_[node] = {member.name, node};
}

void Multiplexer::set_replicas(const std::vector<std::string>& nodes) {
  uint64_t mask = 0;
  for (const std::string& name : nodes)
    if (const Host* const host = find_host(name)) mask |= uint64_t{1} << host->node;
  preloads_.set_replicas(mask);
}

const Hosts::Host* Multiplexer::find_host(ByteView name) const {
  const auto it = std::ranges::find(hosts_, name, &Host::name);
  return it == hosts_.end() || name.empty() ? nullptr : &*it;
}

Duration Multiplexer::clock_offset(const Host& host) const {
  const Duration offset = host.node == 0 ? Duration{} : transport_->clock_offset(host.node);
  return std::chrono::abs(offset) < kClockOffsetMin ? Duration{} : offset;
}

/// The error of the measurement is at most half of its round trip, plus the resolution of the two clocks.
Duration Multiplexer::clock_lead(const Host& host) const {
  constexpr Duration kResolution = 2ms;
  const Duration offset = host.node == 0 ? Duration{} : transport_->clock_offset(host.node);
  const bool certain = offset > kResolution && offset - kResolution > transport_->status(host.node).round_trip / 2;
  return certain ? offset : Duration{};
}

std::vector<PeerStatus> Multiplexer::status() const {
  std::vector<PeerStatus> out;
  for (uint32_t node = 1; node < hosts_.size(); ++node)
    if (const PeerOptions& member = options_.peers[node - 1]; !member.name.empty())
      out.push_back({member.name, member.metadata.to_string(), transport_ ? transport_->status(node) : LinkStatus{}});
  return out;
}

// --- packets

void Multiplexer::send(const Host& to, Channel channel, std::string packet, uint32_t number, uint32_t remote_number) {
  if (!to.connected) return;
  if (auto abridged = packet.size() < broker::Preload::kBytesMin ? std::nullopt : preloads_.abridge(to.node, packet)) {
    put_fixed(abridged->parts.back().bytes, std::exchange(number, 0));
    put_fixed(abridged->parts.back().bytes, std::exchange(remote_number, 0));
    packet = pack(peer::NodePacket(std::move(*abridged)));
  }
  put_fixed(packet, number);
  put_fixed(packet, remote_number);
  if (to.node != 0) return transport_->send(to.node, channel, std::move(packet));
  loop_.post([this, channel, posted = std::move(packet)] { on_packet(0, channel, posted); });
}

void Multiplexer::send_call(const std::string& node, const peer::NodePacket& packet) {
  const Host* const to = find_host(node);
  if (!to || !to->connected) return;  // on_disconnected() ends the call
  send(*to, Channel::metadata, pack(packet), 0, 0);
}

void Multiplexer::reset(const Host& host, std::string reason) {
  if (host.node != 0) return transport_->reset(host.node, std::move(reason));
  log_warn("cluster_peer_reset", {{"peer", host.name}, {"reason", reason}});
  hosts_[0].connected = false;
  loop_.post([this] {
    update_links();
    hosts_[0].connected = true;
  });
}

void Multiplexer::on_packet(uint32_t node, Channel channel, ByteView packet) {
  dispatch(hosts_[node], channel, packet, false);
}

void Multiplexer::dispatch(const Host& from, Channel channel, ByteView packet, bool expanded) {
  if (!from.connected) return;
  if (packet.size() < peer::kLinkNumbersSize) return reset(from, "invalid packet");
  Reader numbers(packet.substr(packet.size() - peer::kLinkNumbersSize));
  packet.remove_suffix(peer::kLinkNumbersSize);
  const auto remote_number = numbers.fixed<uint32_t>();
  const auto number = numbers.fixed<uint32_t>();
  if (remote_number != 0) {
    for (ShardLinks* links : shards_) links->on_packet(from, channel, packet, number, remote_number);
    return;
  }
  auto decoded = peer::unpack<peer::NodePacket>(packet);
  if (!decoded) return reset(from, "invalid packet");
  const auto to_calls = [&](auto& p) {
    event_loop_.post([this, name = from.name, posted = std::move(p)]() mutable { calls_.on(name, std::move(posted)); });
  };
  const auto to_preloads = [&](const auto& p) {
    if (!preloads_.on(from.node, p)) reset(from, "invalid preload");
  };
  std::visit(
      broker::Overloaded{
          [&](peer::Call& p) { to_calls(p); }, [&](peer::CallAnswer& p) { to_calls(p); },
          [&](peer::MemoryRecords& p) { memory_->of(from.name)->on(std::move(p)); },
          [&](peer::MemoryAck& p) { memory_->of(from.name)->on(p); }, [&](peer::PayloadPiece& p) { to_preloads(p); },
          [&](peer::PayloadAck& p) { to_preloads(p); }, [&](peer::PayloadEnd& p) { to_preloads(p); },
          [&](peer::GapReport& p) { memory_->of(from.name)->on(p); },
          [&](peer::Abridged& p) {
            const auto whole = expanded ? std::nullopt : preloads_.expand(from.node, p);
            whole ? dispatch(from, channel, *whole, true) : reset(from, "invalid reference to a payload");
          },
          [&](auto& p) {
            for (ShardLinks* links : shards_) links->on(from, p);
          }},
      *decoded);
}

// --- states

void Multiplexer::on_connected(uint32_t node, const PeerIdentity& identity) {
  hosts_[node].connected = true;
  hosts_[node].identity = identity;
  hosts_[node].connection = ++last_connection_;
  preloads_.on_connected(node);
  on_state(node, PeerState::up);
}

void Multiplexer::on_disconnected(uint32_t node) {
  hosts_[node].connected = false;
  preloads_.on_disconnected(node);
  update_links();
  report(node);
  event_loop_.post([this, name = hosts_[node].name] { calls_.on_disconnected(name); });
}

void Multiplexer::on_state(uint32_t node, PeerState state) {
  hosts_[node].state = state;
  update_links();
  report(node);
}

void Multiplexer::update_links() {
  for (ShardLinks* links : shards_) links->update();
}

void Multiplexer::report(uint32_t node) {
  const Host& host = hosts_[node];
  const LinkStatus link = transport_->status(node);
  const port::Peers::Node state{.name = host.name,
                                .up = host.up(),
                                .down = host.state == PeerState::down,
                                .exited = link.exited,
                                .since = loop_.now() - link.since,
                                .round_trip = link.round_trip,
                                .clock_offset = clock_offset(host),
                                .id = host.identity.id,
                                .version = link.version};
  event_loop_.post([this, state] { calls_.on_state(state); });
}

void Multiplexer::tick() {
  ticker_->start(kReportInterval, [this] { tick(); });
  for (uint32_t node = 1; node < hosts_.size(); ++node) report(node);
  preloads_.tick();
}

}  // namespace ph::cluster

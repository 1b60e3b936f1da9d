#include "service/cluster/shard_links.h"

#include <algorithm>

namespace ph::cluster {
namespace {

constexpr Duration kOpenLinkRetry = 200ms;

}  // namespace

void ShardLinks::send(uint32_t node, Channel channel, std::string packet) {
  const Link& link = links_[node];
  if (link.open) hosts_.send(*link.host, channel, std::move(packet), link.number, link.remote_number);
}

void ShardLinks::preload(Slice payload, PreloadTargets shards, port::Task done) {
  PreloadTargets to{.storing = shards.storing != 0};  // a message for another node's disk can enter the spool here
  for (uint32_t node = 1; node < links_.size(); ++node) {
    const Hosts::Host* const host = hosts_.find_host(links_[node].place.host);
    if (!host || !host->up()) continue;
    to.nodes |= (shards.nodes >> node & 1) << host->node;
    to.storing |= (shards.storing >> node & 1) << host->node;
  }
  hosts_.preloads().add(std::move(payload), to, std::move(done));
}

void ShardLinks::reset(uint32_t node, std::string reason) {
  if (links_[node].open) hosts_.reset(*links_[node].host, std::move(reason));
}

bool ShardLinks::host_down(uint32_t node) const {
  const Hosts::Host* const host = hosts_.find_host(links_[node].place.host);
  return !host || host->state == PeerState::down;
}

Duration ShardLinks::clock_offset(uint32_t node) const {
  const Link& link = links_[node];
  return link.place.clock_shift + (link.host ? hosts_.clock_offset(*link.host) : Duration{});
}

void ShardLinks::enable(std::string name, const PeerIdentity& identity) {
  name_ = std::move(name);
  identity_ = identity;
  for (Link& link : links_)
    if (!link.place.host.empty()) set_state(link, PeerState::unknown);
  update();
}

void ShardLinks::disable() {
  name_.clear();
  for (Link& link : links_) close(link);
}

void ShardLinks::set_place(uint32_t node, const ShardPlace& place) {
  while (links_.size() <= node) links_.push_back({static_cast<uint32_t>(links_.size())});
  Link& link = links_[node];
  const ShardPlace before = std::exchange(link.place, place);
  if (before.host == place.host && (!link.open || place.admits(link.identity.id.bytes()))) return;
  close(link);
  if (!place.host.empty()) set_state(link, PeerState::unknown);
}

void ShardLinks::update() {
  for (Link& link : links_) {
    if (link.host && !link.host->connected) close(link);
    begin(link);
    if (link.host && !link.open && loop_.now() - link.asked >= kOpenLinkRetry) ask(link);
    update_state(link);
  }
}

/// Gives a number to a link without one, if its host is connected.
void ShardLinks::begin(Link& link) {
  const Hosts::Host* const host = enabled() && !link.host ? hosts_.find_host(link.place.host) : nullptr;
  if (!host || !host->connected) return;
  link.host = host;
  if (link.state == PeerState::unknown) link.since = loop_.now();
  link.number = hosts_.next_link_number();
  ask(link);
}

void ShardLinks::ask(Link& link) {
  link.asked = loop_.now();
  const peer::NodePacket request = peer::OpenLink{name_,
                                                  link.place.name,
                                                  link.number,
                                                  link.remote_number,
                                                  link.open,
                                                  std::string(identity_.id.bytes()),
                                                  identity_.incarnation};
  hosts_.send(*link.host, Channel::metadata, pack(request), 0, 0);
}

void ShardLinks::on(const Hosts::Host& from, const peer::OpenLink& request) {
  const auto link = std::ranges::find_if(links_, [&](const Link& l) { return l.place.name == request.from; });
  const auto id = NodeId::from_bytes(request.node_id);
  if (request.to != name_ || link == links_.end() || !id || !link->place.admits(request.node_id)) return;
  begin(*link);
  if (link->host != &from || request.number == 0) return;
  if (request.number != link->remote_number) set_open(*link, false);
  link->remote_number = request.number;
  link->identity = {*id, request.incarnation};
  if (request.echo == link->number) set_open(*link, true);
  if (!request.open || !link->open) ask(*link);
}

void ShardLinks::on(const Hosts::Host& from, const peer::CloseLink& request) {
  for (Link& link : links_) {
    if (link.host != &from || link.remote_number != request.number) continue;
    link.remote_number = 0;
    set_open(link, false);
  }
}

void ShardLinks::on_packet(const Hosts::Host& from, Channel channel, ByteView packet, uint32_t number,
                           uint32_t remote_number) {
  for (Link& link : links_) {
    if (link.host != &from || link.number != number || link.remote_number != remote_number) continue;
    set_open(link, true);  // the packet may have overtaken the last OpenLink
    return handler_.on_packet(link.node, channel, packet);
  }
}

void ShardLinks::set_open(Link& link, bool open) {
  if (std::exchange(link.open, open) == open) return;
  open ? handler_.on_connected(link.node, link.identity) : handler_.on_disconnected(link.node);
  update_state(link);
}

void ShardLinks::close(Link& link) {
  const Hosts::Host* const host = std::exchange(link.host, nullptr);
  if (host) hosts_.send(*host, Channel::metadata, pack(peer::NodePacket(peer::CloseLink{link.number})), 0, 0);
  link.number = link.remote_number = 0;
  set_open(link, false);
  update_state(link);
}

void ShardLinks::update_state(Link& link) {
  using enum PeerState;
  const Hosts::Host* const host = hosts_.find_host(link.place.host);
  // A shard whose link does not open is down, although its host is up.
  const bool late = host && host->connected && loop_.now() - link.since >= 2 * hosts_.peer_timeout();
  if (link.open)
    set_state(link, link.host->state);
  else if (!host || host->state == down || late)
    set_state(link, down);
  else if (link.state == up || (link.state == unknown && host->state == suspect))
    set_state(link, suspect);
}

void ShardLinks::set_state(Link& link, PeerState state) {
  if (std::exchange(link.state, state) == state) return;
  link.since = loop_.now();
  handler_.on_state(link.node, state);
}

}  // namespace ph::cluster

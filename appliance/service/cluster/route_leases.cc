#include "service/cluster/route_leases.h"

#include <algorithm>

namespace ph::cluster {
namespace {

constexpr Duration kLeaseRenewal = 400ms;

}  // namespace

// --- as the holder

void RouteLeases::on_connected(uint32_t node, bool restarted) {
  PeerLease& lease = context_.peers[node].lease;
  lease.unsupported = false;
  lease.measured &= !restarted;
  note_request(lease);
}

void RouteLeases::note_request(PeerLease& lease) const {
  lease.requested = true;
  lease.needs_version.reset();
  lease.requested_at = context_.loop.now();
  lease.requested_ms = context_.clock_ms();
}

void RouteLeases::on(uint32_t node, const peer::Lease& answer) {
  PeerLease& lease = context_.peers[node].lease;
  if (!lease.requested) return context_.links.reset(node, "a lease without a request");
  lease.needs_version = answer.version;
  lease.answered_ms = answer.clock_ms;
  lease.free_bytes = answer.free_bytes;
  if (lease.measured && context_.loop.now() - lease.requested_at > kTime) return;  // too inexact
  lease.measured = true;
  const auto ahead = static_cast<int64_t>(answer.clock_ms - lease.requested_ms + 1);
  if (context_.peers[node].record.offsets.add(answer.clock_ms, ahead)) context_.change_record(node);
}

/// Returns the end of the peer's lease.
Instant RouteLeases::update(Peer& peer, uint64_t table_version) const {
  PeerLease& lease = peer.lease;
  if (!context_.links.enabled()) {
    lease.known_ms = 0;
    return lease.held_until = {};
  }
  if (!peer.table_current) return lease.held_until;
  if (lease.unsupported && peer.up()) lease.held_until = context_.loop.now() + kTime;
  if (lease.needs_version && table_version >= *lease.needs_version) {
    lease.held_until = lease.requested_at + kTime;
    lease.known_ms = lease.answered_ms + static_cast<uint64_t>(kTime / 1ms);
    lease.requested = false;
  }
  return lease.held_until;
}

void RouteLeases::pump() {
  const Instant now = context_.loop.now();
  if (all_until_ <= now) all_since_ = now;
  all_until_ = context_.links.enabled() ? Instant::max() : Instant{};
  for (uint32_t node = 1; node < context_.peers.size(); ++node)
    if (Peer& peer = context_.peers[node]; peer.routes())
      all_until_ = std::min(all_until_, update(peer, context_.table.node(node).version));

  // An unknown subscription may have moved from the peer that answered last to one that had answered before. So after
  // a gap, only a second round of leases counts.
  const bool renewed = all_until_ >= all_since_ + kTime;
  durable_until_ = renewed ? all_until_ : Instant{};
  // A node whose shard has failed over grants no lease, but its memory sessions can still subscribe.
  Instant until = durable_until_;
  for (const Peer& peer : context_.peers)
    if (peer.memory) until = std::min(until, peer.lease.held_until);
  if (context_.shared.routes_until.load() != until) context_.shared.routes_until = until;  // spares the caches

  for (uint32_t node = 1; node < context_.peers.size(); ++node) {
    PeerLease& lease = context_.peers[node].lease;
    const bool due = now - lease.requested_at >= kLeaseRenewal || (all_until_ > now && lease.requested_at < all_since_);
    if (!due || lease.requested || !context_.peers[node].connected) continue;
    note_request(lease);
    context_.send(node, peer::LeaseRequest{});
  }
}

// --- as the grantor

void RouteLeases::on(uint32_t node, const peer::Sync& sync) {
  context_.peers[node].lease.unsupported = !sync.requests_lease;
  if (sync.requests_lease) grant(node);
}

void RouteLeases::grant(uint32_t node) {
  context_.peers[node].lease.granted_until = context_.loop.exact_now() + kPromiseTime;
  context_.send(node, peer::Lease{subscribed_version_, context_.clock_ms(), context_.disk.free()});
}

void RouteLeases::on_disconnected(uint32_t node) {
  orphaned_until_ = std::max(orphaned_until_, context_.peers[node].lease.granted_until);
}

bool RouteLeases::granted(uint32_t node) const {
  const Peer& peer = context_.peers[node];
  return peer.routes() && context_.loop.now() < std::max(peer.lease.granted_until, started_ + kPromiseTime);
}

}  // namespace ph::cluster

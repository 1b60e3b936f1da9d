#include "service/cluster/context.h"

#include <algorithm>

#include "base/log.h"

namespace ph::cluster {
namespace {

std::vector<std::string> node_names(const Options& options) {
  std::vector<std::string> out{options.node_name};
  for (const PeerOptions& peer : options.peers) out.push_back(peer.name);
  return out;
}

}  // namespace

Context::Context(Options cluster, broker::Broker& broker, broker::Journal& node_journal, port::Loop& hub_loop,
                 broker::WorkerMail::Owner& owner)
    : options(std::move(cluster)),
      loop(hub_loop),
      journal(node_journal),
      shared(broker.cluster_state()),
      disk(broker.budgets().disk()),
      mail(broker.workers(), limits::kMailboxBytesMax, loop, owner),
      durable(broker.workers(), journal, loop, [this] { mail.schedule_push(); }),
      table(node_names(options), shared.filters),
      peers(table.size()) {
  const auto before = [&](const PeerOptions& peer) { return peer.name < options.node_name; };
  shared.clock.set_rank(static_cast<uint32_t>(std::ranges::count_if(options.peers, before)));
}

void Context::send_when_durable(uint32_t node, uint64_t turn, const peer::Metadata& packet) {
  if (!peers[node].connected) return;
  peers[node].delayed.emplace_back(turn, pack(packet));
  mail.schedule_push();
}

PeerRecord& Context::change_record(uint32_t node) {
  peers[node].record_changed = true;
  durable.mark_dirty();
  return peers[node].record;
}

void Context::end_turn() {
  ++turns;
  for (uint32_t node = 1; node < peers.size(); ++node) {
    Peer& peer = peers[node];
    for (; !peer.delayed.empty() && durable.durable(peer.delayed.front().first); peer.delayed.pop_front())
      transport->send(node, Channel::metadata, std::move(peer.delayed.front().second));
    if (std::exchange(peer.record_changed, false))
      durable.put(std::string(keys::kPeer) + name(node), peer::pack(peer.record));
  }
  if (durable.changes() != submitted_changes_) {
    durable.put(std::string(keys::kHub), peer::pack(record));
    durable.hurry();  // other nodes wait for the batch, even if clients do not
    submitted_changes_ = durable.changes();
  }
  durable.flush();
}

Result<> Context::load() {
  PH_TRY(scan(keys::kHub, [&](ByteView, ByteView value) {
    const auto stored = peer::unpack<HubRecord>(value);
    if (stored) record = *stored;
    return stored.has_value();
  }));
  if (record.format > kFormat)
    return fail(broker::errors::state_newer, "the state of the cluster was written by a newer posthouse");
  const uint64_t now = HybridClock::at(loop.wall_now());
  record.offset += now - std::min(now, number());
  record.offset += loop.random().below(UINT32_MAX);  // two starts from one snapshot differ with any clock
  record.horizon = std::min(record.horizon, now);    // the clock may have been wrong
  return scan(keys::kPeer, [&](ByteView peer_name, ByteView value) {
    const auto stored = peer::unpack<PeerRecord>(value);
    const uint32_t node = table.number_of(peer_name);
    if (stored && node != kNoNode) {
      peers[node].record = *stored;
    } else if (stored && stored->spool_records > 0) {
      counters.orphaned_records += stored->spool_records;
      log_warn("cluster_spool_without_peer", {{"peer", peer_name}, {"records", stored->spool_records}});
    }
    return stored.has_value();
  });
}

Result<> Context::scan(ByteView prefix, const std::function<bool(ByteView, ByteView)>& visit) {
  return journal.pass_damage(prefix, journal.store().scan(prefix, [&](ByteView key, ByteView value) {
    if (!visit(key.substr(prefix.size()), value)) journal.count_damaged();
    return true;
  }));
}

}  // namespace ph::cluster

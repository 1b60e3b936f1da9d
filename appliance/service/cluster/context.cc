#include "service/cluster/context.h"

#include <algorithm>

#include "base/stored_records.h"

namespace ph::cluster {

Context::Context(ShardOptions shard, broker::Broker& broker, broker::Journal& node_journal, port::Loop& hub_loop,
                 broker::WorkerMail::Owner& owner, Hosts& hosts, Transport::Handler& handler)
    : options(std::move(shard)),
      workers(broker),
      loop(hub_loop),
      journal(node_journal),
      shared(broker.cluster_state()),
      disk(broker.budgets().disk()),
      mail(broker.workers(), limits::kMailboxBytesMax, loop, owner),
      durable(broker.workers(), journal, loop, [this] { mail.schedule_push(); }),
      table({options.name}, shared.filters),
      peers(1),
      book(MessageHolder::peer_queues, broker.drops()),
      links(hosts, loop, handler) {}

void Context::send_when_durable(uint32_t node, uint64_t turn, const peer::Metadata& packet) {
  if (!peers[node].connected) return;
  Peer& peer = peers[node];
  (std::holds_alternative<peer::Rows>(packet) ? peer.delayed_rows : peer.delayed).emplace_back(turn, pack(packet));
  mail.schedule_push();
}

uint64_t Context::earliest_ms(uint32_t node, uint64_t ms) const {
  constexpr int64_t kIgnoredOffsetMs = 1000;  // by clock_ahead(), and so by the clock of a stand-in
  constexpr int64_t kDriftDivisor = 10'000;
  if (node != kSelf && !peers[node].lease.measured) return 0;
  int64_t ahead = node == kSelf ? 0 : peers[node].record.offsets.at(ms);
  ahead += kIgnoredOffsetMs * (shared.stand_in + peers[node].place.stand_in);
  const int64_t own = std::max<int64_t>(0, static_cast<int64_t>(ms - static_cast<uint64_t>(ahead)));
  const int64_t age = std::max<int64_t>(0, static_cast<int64_t>(clock_ms()) - own);
  return static_cast<uint64_t>(std::max<int64_t>(0, own - age / kDriftDivisor));
}

std::optional<peer::SubscriptionRow> Context::durable_subscription(const SessionRow& session, ByteView filter) {
  const auto row = table.node(session.node).rows.find(session_row_key(session.uid, filter));
  const auto value = row && row->durable ? peer::unpack<peer::SubscriptionRow>(row->value) : std::nullopt;
  return value && value->qos > 0 ? value : std::nullopt;
}

PeerRecord& Context::change_record(uint32_t node) {
  peers[node].record_changed = true;
  durable.mark_dirty();
  return peers[node].record;
}

void Context::end_turn() {
  ++turns;
  // Nothing but acknowledgements waits for a turn with only deliveries, so its batch may wait for those of the workers.
  submitted_changes_ += std::exchange(deliveries_, 0);
  if (durable.changes() != submitted_changes_) awaited_ = 0;
  for (uint32_t node = 1; node < peers.size(); ++node) {
    Peer& peer = peers[node];
    for (auto* packets : {&peer.delayed_rows, &peer.delayed})
      for (; !packets->empty() && durable.durable(packets->front().first); packets->pop_front())
        links.send(node, Channel::metadata, std::move(packets->front().second));
    if (std::exchange(peer.record_changed, false))
      durable.put(std::string(keys::kPeer) + name(node), peer::pack(peer.record));
  }
  if (durable.changes() != submitted_changes_) {
    record.clock_ms = clock_ms();
    durable.put(std::string(keys::kHub), peer::pack(record));
    durable.hurry();  // other nodes wait for the batch, even if clients do not
    submitted_changes_ = durable.changes();
  }
  durable.flush(std::exchange(awaited_, 0));
}

Result<> Context::load() {
  PH_TRY(scan(keys::kHub, [&](ByteView, ByteView value) {
    const auto stored = peer::unpack<HubRecord>(value);
    if (stored) record = *stored;
    return stored.has_value();
  }));
  if (record.format > kFormat)
    return stored::refuse_newer("cluster", broker::errors::state_newer,
                                "the state of the cluster was written by a newer posthouse");
  const auto stored_ms = static_cast<int64_t>(record.clock_ms);
  clock_zero_ = loop.exact_now() - std::chrono::milliseconds(std::max(stored_ms, to_unix_ms(loop.wall_now())));
  const uint64_t now = HybridClock::at(loop.wall_now());
  record.offset += now - std::min(now, number());
  record.offset += loop.random().below(UINT32_MAX);  // two starts from one snapshot differ with any clock
  record.horizon = std::min(record.horizon, now);    // the clock may have been wrong
  return scan(keys::kPeer, [&](ByteView peer_name, ByteView value) {
    const auto stored = peer::unpack<PeerRecord>(value);
    if (stored) unused_records.emplace(peer_name, *stored);
    return stored.has_value();
  });
}

Result<> Context::scan(ByteView prefix, const std::function<bool(ByteView, ByteView)>& visit) {
  return journal.pass_damage(prefix, journal.store().scan(prefix, [&](ByteView key, ByteView value) {
    if (!visit(key.substr(prefix.size()), value)) journal.count_damaged();
    return true;
  }));
}

bool Context::has_records(ByteView prefix) {
  bool found = false;
  return !journal.store().scan(prefix, [&](ByteView, ByteView) { return !(found = true); }) || found;
}

}  // namespace ph::cluster

#include "service/cluster/publisher.h"

#include "base/log.h"
#include "core/session/gateway_session.h"
#include "service/broker/command_refusals.h"

namespace ph::cluster {
namespace {

constexpr Duration kRefusedRefresh = 5s;
constexpr Duration kFailoverWait = 30s;
constexpr size_t kHeldMessageBytesMax = size_t{64} << 20;  // above, all messages with QoS 1 and 2 are refused

/// Returns true if `key` is the session of a gateway that must not get the message. The session would refuse an
/// ungranted message itself, but only after it has used the spool for that node.
bool kept_from_gateway(const session::Message& message, ByteView key, Counter& denied) {
  const ByteView client_id = session::gateway_client_id(key);
  if (client_id.empty()) return false;
  if (!message.ungranted_sender)
    return session::is_echo(message.origin.gateway, {client_id, session::kGatewayMountpoint});
  broker::report_refused_command(denied, message, client_id);
  return true;
}

}  // namespace

void Publisher::on(uint32_t worker, const broker::ClusterPublish& m) {
  if ((held_workers_ >> worker & 1) == 0 || m.message->qos == 0) return route(worker, m, nullptr);
  held_bytes_ += sizeof(Held) + m.message->bytes();
  if (!m.message->redo) return held_->push_back({worker, m});
  // The message was stored in the discarded journal: the stand-in routes it, or its publisher repeats it.
  context_.mail.send(worker, broker::HubReply{m.request});
}

void Publisher::redo(const session::MessagePtr& message, uint64_t publisher) {
  // A message with QoS 2 has left for no node before its routing was stored, so each node can get it once now.
  uint64_t nodes = 0;
  for (uint32_t node = 1; message->qos == 2 && node < context_.peers.size(); ++node) {
    const Peer& peer = context_.peers[node];
    if (!peer.routes() || peer.place.stand_in) continue;
    if (peer.state == PeerState::down)
      context_.options.note_gap(peer.place.node, message.get());
    else
      nodes |= uint64_t{1} << node;
  }
  route(0, {.message = message, .publisher = publisher}, nullptr, nodes);
}

void Publisher::begin_hold() {
  if (held_) return;
  held_.emplace();
  context_.shared.filters.add("#", true);
}

void Publisher::end_hold() {
  if (!held_) return;
  std::vector<Held> messages = *std::exchange(held_, std::nullopt);
  held_workers_ = held_bytes_ = 0;
  context_.shared.filters.remove("#", true);
  std::ranges::stable_partition(messages, [](const Held& h) { return h.ack != nullptr; });  // these are older
  for (const Held& h : messages) route(h.worker, h.publish, h.ack);
}

void Publisher::route(uint32_t worker, const broker::ClusterPublish& m, broker::PublishCompletionPtr again,
                      uint64_t also_nodes) {
  broker::DurableSessions& durable = context_.durable;
  const session::Message& message = *m.message;
  const uint64_t changes = durable.changes();
  Forwarder::Fanout fanout{
      {session::without_records(m.message), {}, name_of(message), 0, worker, m.connection, m.completion}};
  fanout.ack = again;
  if (m.request != 0)
    fanout.ack = std::make_shared<broker::PublishCompletion>(
        [this, worker, request = m.request] { context_.mail.send(worker, broker::HubReply{request}); });
  fanout.repeated = m.request != 0 && m.publisher != 0 && message.qos == 1 && !message.redo;
  if (m.retained_version != 0 && retained_.set(fanout.common.message, m.retained_version))
    fanout.retained_version = m.retained_version;
  if (m.completion) send_to_workers({fanout.common.message, 0, true, m.completion}, fanout.common.event);

  const broker::BrokerOptions& options = context_.broker_options;
  const SessionRow* const publisher = context_.table.find_session(kSelf, m.publisher);
  RouteTable::Matches found = context_.table.match({message.topic, message.qos, message.retain, publisher,
                                                    options.overlapping_subscriptions == settings::Overlapping::each,
                                                    options.shared_strategy, fanout.common.event.hash},
                                                   context_.loop.random());
  found.nodes |= also_nodes;
  if (message.origin.gateway != 0 || message.ungranted_sender)
    std::erase_if(found.recipients, [&](const peer::Recipient& r) {
      return kept_from_gateway(message, r.key, context_.shared.commands_denied);
    });
  const bool routed_before = message.origin.again && durable.got(message.origin, broker::kHubUid, nullptr);
  if (routed_before) {
    // A crash has kept the cursor of the event's source from advancing, but the durable copies exist.
    std::erase_if(found.recipients, [](const peer::Recipient& r) { return r.durable || !r.group.empty(); });
    if (message.qos == 2) found = {};
  }
  if (again) std::erase_if(found.recipients, [](const peer::Recipient& r) { return !r.durable && r.group.empty(); });
  fanout.nodes = again ? 0 : serve_unknown_subscriptions(message, found.nodes);
  fanout.first_copies = true;
  fanout.recipients = std::move(found.recipients);
  const auto to_keep = routed_before ? std::nullopt : kept_.examine(fanout, publisher);
  const uint64_t dropped = forwarder_.dispatch(fanout);
  for (uint32_t node = 1; fanout.retained_version != 0 && node < context_.peers.size(); ++node) {
    if ((dropped >> node & 1) == 0) continue;
    retained_.missed(node);
    context_.peers[node].retained_equal = false;
  }

  if (m.completion) m.completion->release();
  bool stored = durable.changes() != changes;
  if (to_keep) stored = kept_.keep(*to_keep, message, stored, fanout.ack);
  if (stored && message.qos > 0) durable.note_receiver(broker::kHubUid, message, nullptr);
  if (!fanout.ack) return;
  // If the journal is discarded meanwhile, a client is disconnected and repeats its message. Events and messages of the
  // API are routed again.
  const bool repeats = m.publisher == 0 && !message.redo && (stored || context_.shared.discarding);
  durable.after(stored ? durable.turn() : 0,
                [this, worker, ack = std::move(fanout.ack), repeated = repeats ? m.message : nullptr] {
                  repeated&& held_ ? held_->push_back({worker, {repeated}, ack}) : ack->release();
                });
}

/// A peer without a lease may have memory sessions whose filters are not in the table. If this node reaches the peer
/// but not its table, it sends the message anyway. Otherwise it notes the topic. Returns `nodes` with the added peers.
uint64_t Publisher::serve_unknown_subscriptions(const session::Message& message, uint64_t nodes) {
  if (message.qos == 0 || context_.shared.has_routes(context_.loop.exact_now())) return nodes;
  const Instant now = context_.loop.now();
  for (uint32_t node = 1; node < context_.peers.size(); ++node) {
    const Peer& peer = context_.peers[node];
    if (!peer.memory || leases_.held(node) || (nodes >> node & 1) != 0) continue;
    // At the beginning of a partition, the lease ends a moment before the peer is suspect.
    const bool lacks_table = !peer.table_current || now > peer.lease.held_until + RouteLeases::kTime;
    if (lacks_table && message.qos == 1 && peer.memory->up() && peer.memory->usable())
      nodes |= uint64_t{1} << node;
    else
      peer.memory->gaps().unrouted({message.topic, now, message.retain}, peer.lease.known_ms);
  }
  return nodes;
}

void Publisher::on(uint32_t worker, const broker::Preload& m) {
  const session::Message& message = *m.message;
  const RouteTable::Reach reach = context_.table.reach(message.topic);
  PreloadTargets to{message.retain ? ~uint64_t{0} : reach.nodes, message.qos == 1 ? reach.durable : 0};
  if (message.qos == 2) to.storing = to.nodes | uint64_t{1} << kSelf;
  context_.links.preload(message.payload, to, [this, worker, request = m.request] {
    context_.mail.send(worker, broker::HubReply{request});
  });
}

/// The content is part of the name, so two different messages never count as one.
peer::EventName Publisher::name_of(const session::Message& message) {
  if (message.origin.identity == 0) return {};
  return {mix_bits(fnv1a(message.topic, message.origin.identity) + crc32c(message.payload.view())),
          fnv1a(context_.name(kSelf))};
}

/// Passes a message to the workers that need it.
void Publisher::send_to_workers(broker::HubMessage m, const peer::EventName& event) {
  uint64_t live = m.live ? context_.table.workers(m.message->topic) : 0;
  if (live != 0 && forwarder_.seen_events().repeats(event, {}, {})) {
    ++context_.counters.duplicate_events;
    live = 0;
  }
  for (uint32_t worker = 0; worker < context_.mail.workers(); ++worker) {
    m.live = (live >> worker & 1) != 0;
    if (!m.live) continue;
    if (m.completion) m.completion->hold();
    context_.mail.send(worker, m, m.message->bytes());
  }
}

void Publisher::on(const broker::Redistribute& m) {
  const DroppedMessages one{m.message->topic, 1, m.message->qos > 0};
  if (auto member = forwarder_.choose(*m.group, *m.message))
    forwarder_.dispatch({m.message, std::move(*member)}, m.entry.page);
  else if (m.entry.evicted)
    context_.book.turn_away(context_.counters, DropReason::peer_group_evicted, one);
  else
    context_.book.turn_away(context_.counters, DropReason::peer_subscribers_gone, one);
  broker::end_returned(m.entry, *m.message, &context_.durable);
}

void Publisher::on(const session::MessagePtr& message, peer::Publish& record) {
  if (record.retained_version != 0 && retained_.accept(message, record.retained_version))
    retained_.send_to_workers(message, record.retained_version);
  send_to_workers({message, 0, record.by_filter}, record.event);
  if (record.by_filter && context_.shared.stand_in) {
    context_.book.turn_away(context_.counters, DropReason::peer_subscribers_gone,
                            {message->topic, 1, message->qos > 0});
    // The failed node may still run, with a full or hanging disk, and keep these subscribers connected.
    context_.options.note_gap(context_.options.failed_node, message.get());
  }
  if (record.recipients.empty()) return;
  Forwarder::Fanout fanout{{message, {}, record.event}, std::move(record.recipients)};
  forwarder_.dispatch(fanout);
}

/// Returns false for a peer that is down if a failover is about to bring its sessions back. Two nodes have none.
bool Publisher::is_absent(uint32_t node) const {
  const Peer& peer = context_.peers[node];
  if (peer.state != PeerState::down) return false;
  const bool may_fail_over = peer.place.replicated && std::ranges::any_of(context_.peers, &Peer::up);
  return !may_fail_over || context_.links.time_in_state(node) > kFailoverWait;
}

void Publisher::check_spools() {
  // A spool leaves as much of the disk free as it uses, so that the node can still accept the spools of its peers.
  const uint64_t bytes_max = std::min(context_.options.policy.spool_bytes_max, context_.disk.free());
  uint64_t full = 0;
  uint64_t refusing = held_bytes_ > kHeldMessageBytesMax ? uint64_t{1} << kSelf : 0;
  for (uint32_t node = 1; node < context_.peers.size(); ++node) {
    Peer& peer = context_.peers[node];
    const uint64_t bytes = peer.record.spool_bytes;
    peer.gives_way = false;
    if (bytes <= (spool_full(node) ? bytes_max / 10 * 9 : bytes_max)) continue;
    if (!spool_full(node)) log_warn("cluster_spool_filled", {{"peer", context_.name(node)}, {"bytes", bytes}});
    full |= uint64_t{1} << node;
    peer.gives_way = is_absent(node);
    if (!peer.gives_way) refusing |= uint64_t{1} << node;
  }
  full_ = full;
  if (std::exchange(refusing_, refusing) == refusing && (refusing == 0 || context_.loop.now() < refresh_)) return;
  refresh_ = context_.loop.now() + kRefusedRefresh;
  topics::FilterIndex<broker::ClusterState::Refused> filters;
  for (uint32_t node = 1; node < context_.peers.size(); ++node)
    if (refusing >> node & 1) context_.table.for_each_durable_filter(node, [&](ByteView f) { filters.insert(f); });
  if (refusing >> kSelf & 1) filters.insert("#");
  context_.shared.set_refused(std::move(filters));
}

}  // namespace ph::cluster

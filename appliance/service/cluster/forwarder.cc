#include "service/cluster/forwarder.h"

#include <algorithm>

#include "service/cluster/clean_starts.h"

namespace ph::cluster {
namespace {

constexpr Duration kFenceTimeout = 4s;                  // without progress of the queue that has the fence
constexpr size_t kHeldBytesMax = size_t{64} << 20;      // above, all fences end
constexpr uint64_t kSpoolExcess = uint64_t{256} << 20;  // for messages that cannot be refused, such as wills
constexpr size_t kRecipientsMax = 4096;                 // of one record
constexpr uint8_t kHopsMax = 64;     // then a delivery is in a loop between nodes whose tables differ,
constexpr Duration kLoopPause = 1s;  // and waits so long for the tables

size_t held_weight(const broker::Delivery& delivery) {
  return sizeof(delivery) + delivery.message->bytes();
}

/// After a failover, the stand-in and the node's next shard both have the filters of its memory sessions. Returns
/// whether `node` is a stand-in, and another shard of its node in the mask `nodes` gets the message or counts it as
/// dropped.
bool has_other_shard(const std::deque<Peer>& peers, uint32_t node, uint64_t nodes) {
  for (uint32_t other = 1; peers[node].place.stand_in && other < peers.size(); ++other) {
    const ShardPlace& place = peers[other].place;
    if ((nodes >> other & 1) != 0 && place.node == peers[node].place.node && (!place.stand_in || other < node))
      return true;
  }
  return false;
}

/// A copy that an earlier session of the client id has got does not count for this one. It does for a shared group.
peer::EventName name_in_session(const broker::Delivery& delivery, const SessionRow& session) {
  peer::EventName name = delivery.event;
  if (name.hash != 0 && delivery.to.group.empty()) name.hash = fnv1a(session.owner, name.hash ^ mix_bits(session.uid));
  return name;
}

/// Returns whether `recipient` has followed its session to this node, where the session has ended. `latest` is then the
/// forwarding record of the previous node, which would send the delivery back until it learns of the arrival.
/// A delivery is only dropped with this proof, because stale tables cause such a loop for a live session, too.
bool ended_after_move(const std::deque<Peer>& peers, const ClientRows& client, const SessionRow& latest,
                      const peer::Recipient& recipient) {
  return latest.to_node == kSelf && recipient.hops > 0 && recipient.stamp >= latest.next_stamp &&
         peers[latest.node].table_current && peers[latest.node].record.received >= latest.position &&
         std::ranges::all_of(client.rows, &SessionRow::moved);  // an older session of a partition would remain
}

}  // namespace

bool SeenEvents::repeats(const peer::EventName& event, ByteView key, ByteView group) {
  if (event.hash == 0) return false;
  const uint64_t name = fnv1a(group, mix_bits(fnv1a(key, event.hash)));
  if (const auto old = older_.find(name); old != older_.end()) return old->second != event.node;
  const bool repeated = recent_.try_emplace(name, event.node).first->second != event.node;
  if (recent_.size() >= kGenerationSize) older_ = std::exchange(recent_, {});
  return repeated;
}

Result<> Forwarder::recover() {
  // The spools may have messages for the present place of each session.
  RouteTable& table = context_.table;
  for (uint32_t node = 0; node < table.size(); ++node)
    for (const auto& [uid, row] : table.node(node).sessions) fence_if_moved(row.key, row.owner);

  std::vector<std::pair<uint64_t, DeliveryRecord>> records;
  PH_TRY(context_.scan(session::keys::kDelivery, [&](ByteView key, ByteView value) {
    auto record = peer::unpack<DeliveryRecord>(value);
    const auto number = session::keys::number_in(key, {});
    if (record && number) records.emplace_back(*number, std::move(*record));
    return record && number;
  }));
  std::shared_ptr<session::Message> message;
  for (auto& [number, record] : records) {
    if (!message || message->number != record.message) {
      const auto value = context_.journal.store().get(session::keys::of(session::keys::kMessage, record.message));
      PH_TRY(context_.journal.pass_damage(session::keys::kMessage, value));
      message = value && *value ? session::decode_message(**value, context_.durable.clock()) : nullptr;
      if (message) message->number = record.message;
    }
    if (message)
      dispatch({message, std::move(record.to), record.event, number});
    else
      context_.journal.count_damaged();
  }
  return {};
}

// --- deliveries

void Forwarder::dispatch(broker::Delivery delivery, broker::PublishCompletionPtr ack) {
  Fanout fanout{.ack = std::move(ack)};
  fanout.recipients.push_back(std::exchange(delivery.to, {}));
  fanout.common = std::move(delivery);
  dispatch(fanout);
}

uint64_t Forwarder::dispatch(Fanout& fanout) {
  remote_.resize(context_.peers.size());
  remote_memory_.resize(context_.peers.size());
  for (peer::Recipient& recipient : fanout.recipients) {
    broker::Delivery delivery = fanout.common;
    delivery.to = std::move(recipient);
    place(std::move(delivery), fanout.ack);
  }
  uint64_t dropped = 0;
  for (uint32_t node = 1; node < remote_.size(); ++node) {
    std::vector<peer::Recipient>& rest = remote_[node];
    const bool retains = !context_.peers[node].place.stand_in;
    const bool by_filter = (fanout.nodes >> node & 1) != 0 && !has_other_shard(context_.peers, node, fanout.nodes);
    peer::Publish record{by_filter, retains ? fanout.retained_version : 0};
    if (MemoryQueue* const queue = memory_queue(node, *fanout.common.message)) {
      record.recipients = std::exchange(remote_memory_[node], {});
      if (!send(*queue, std::exchange(record, {}), fanout)) dropped |= uint64_t{1} << node;
    }
    while (record.by_filter || record.retained_version != 0 || !rest.empty()) {
      for (; !rest.empty() && record.recipients.size() < kRecipientsMax; rest.pop_back())
        record.recipients.push_back(std::move(rest.back()));
      if (!send(node, std::exchange(record, {}), fanout)) dropped |= uint64_t{1} << node;
    }
  }
  return dropped;
}

void Forwarder::place(broker::Delivery delivery, const broker::PublishCompletionPtr& ack) {
  peer::Recipient& to = delivery.to;
  if (discarding_ && to.durable) return context_.durable.delivered(delivery.record, *delivery.message);
  to.spared |= context_.shared.stand_in;
  Step step = next_step(to);
  if (!step.hold && !step.to.row) step.to = way_to_older_session(context_.table, to);
  if (!step.hold && !step.to.row && !to.group.empty()) {
    if (auto member = choose(to.group, *delivery.message)) {
      member->hops = to.hops;
      to = std::move(*member);
      step = next_step(to);
    }
  }
  if (step.hold) {
    store(delivery);
    delivery.connection = 0;
    delivery.completion = nullptr;
    held_bytes_ += held_weight(delivery);
    ++context_.counters.held;
    // The move of a locked session waits for the acknowledgements of its own messages, so they must not wait for it.
    const bool waits = ack && context_.options.policy.waits_for_peers && !step.hold->locked && step.hold->fence &&
                       context_.peers[step.hold->fence->node].up() &&
                       context_.loop.now() - step.hold->fence->began < PeerQueue::kAckTimeout;
    return step.hold->items.push_back({std::move(delivery), waits ? hold_with_timeout(ack) : nullptr});
  }
  if (!step.to.row) {
    context_.book.turn_away(context_.counters, DropReason::peer_session_ended,
                            {session::client_id_in(to.key), 1, to.qos > 0 && delivery.message->qos > 0});
  } else if (step.to.node != kSelf) {
    const bool in_memory = !step.to.row->durable && to.hops == 0 && memory_queue(step.to.node, *delivery.message);
    context_.counters.forwarded += to.hops++ > 0;
    to.spared |= !context_.peers[step.to.node].up();
    (in_memory ? remote_memory_ : remote_)[step.to.node].push_back(std::move(to));
  } else if (seen_.repeats(name_in_session(delivery, *step.to.row), to.key, to.group)) {
    ++context_.counters.duplicate_events;
  } else if (step.to.row->backlog) {
    backlogs_.append(step.to.row->uid, delivery);
  } else {
    if (store(delivery)) context_.note_delivery(step.to.row->worker);
    if (delivery.completion) delivery.completion->hold();
    // The deliveries of one message share its payload, so only the first one counts it.
    const size_t bytes = sizeof(delivery) + (delivery.message->number == counted_ ? 0 : delivery.message->bytes());
    counted_ = delivery.message->number;
    return context_.mail.send(step.to.row->worker, std::make_unique<broker::Delivery>(std::move(delivery)), bytes);
  }
  context_.durable.delivered(delivery.record, *delivery.message);
}

/// Holds `ack` until the result is released, at most for kAckTimeout: the waits for fences and for a peer do not add
/// up.
broker::PublishCompletionPtr Forwarder::hold_with_timeout(const broker::PublishCompletionPtr& ack) {
  ack->hold();
  const auto release_once = [held = std::make_shared<broker::PublishCompletionPtr>(ack)] {
    if (*held) std::exchange(*held, nullptr)->release();
  };
  ack_timeouts_.emplace_back(context_.loop.now() + PeerQueue::kAckTimeout, release_once);
  return std::make_shared<broker::PublishCompletion>(release_once);
}

/// Returns false if the delivery needs no new record.
bool Forwarder::store(broker::Delivery& delivery) {
  if (!delivery.to.durable || delivery.record != 0) return false;
  delivery.record = context_.durable.next();
  context_.durable.put(session::keys::of(session::keys::kDelivery, delivery.record),
                       peer::pack(DeliveryRecord{delivery.message->number, delivery.to, delivery.event}), true);
  context_.durable.refer_to(delivery.message);
  return true;
}

/// Removes the durable recipients of a record for an absent peer whose spool is full. Refusing the message instead
/// would let a session that may never return stop each publisher of its topics.
void Forwarder::give_way(uint32_t node, peer::Publish& record, const session::Message& message) {
  Peer& peer = context_.peers[node];
  const size_t count = std::erase_if(record.recipients, [](const peer::Recipient& to) { return to.durable; });
  context_.book.turn_away(peer.counters, DropReason::peer_queue_full, {peer.place.node, count});
  if (count > 0 && peer.memory) peer.memory->gaps().dropped({message.topic, context_.loop.now(), message.retain, true});
}

/// Queues a message for a peer. Returns false if its part for memory sessions and retained messages was dropped.
bool Forwarder::send(uint32_t node, peer::Publish record, const Fanout& fanout) {
  const session::Message& message = *fanout.common.message;
  PeerQueue& queue = queues_[node];
  Peer& peer = context_.peers[node];
  const bool down = peer.state == PeerState::down;
  const uint64_t spool_max = context_.options.policy.spool_bytes_max;
  const bool full = message.qos == 2   ? peer.record.spool_bytes > spool_max
                    : message.qos == 1 ? queue.memory() > PeerQueue::kMemoryMax
                                       : queue.memory() > PeerQueue::kResidentBytes;
  const auto drop = [&](bool as_unreachable, size_t count) {
    context_.book.turn_away(peer.counters, cause_of_refusal(as_unreachable), {peer.place.node, count, message.qos > 0});
    if (count > 0 && message.qos > 0 && peer.memory)
      peer.memory->gaps().dropped({message.topic, context_.loop.now(), message.retain});
  };
  if (peer.gives_way && fanout.first_copies) give_way(node, record, message);
  if (peer.record.spool_bytes > spool_max + kSpoolExcess)
    drop(false, std::erase_if(record.recipients, [](auto& r) { return r.hops == 1; }));
  if (down || full) {
    drop(down,
         std::exchange(record.by_filter, false) + std::erase_if(record.recipients, [](auto& r) { return !r.durable; }));
    if (record.recipients.empty()) return false;
  }
  const auto copies = static_cast<uint32_t>(record.by_filter + record.recipients.size());
  const bool durable = is_durable(record, message.qos);
  const bool for_memory = record.by_filter || !std::ranges::all_of(record.recipients, &peer::Recipient::durable);
  record.event = fanout.common.event;
  record.message = session::encode(message, context_.durable.clock());
  if (durable && fanout.repeated)
    queue.push_unspooled(std::move(record));
  else
    queue.push(std::move(record), durable, copies, message.qos);
  if (for_memory && message.qos > 0) queue.note_memory_sessions();
  queue.await(fanout.ack);
  return true;
}

/// Returns null if the message has to use the PeerQueue for its memory sessions, too.
MemoryQueue* Forwarder::memory_queue(uint32_t node, const session::Message& message) const {
  MemoryQueue* const queue = context_.peers[node].memory.get();
  return queue && queue->usable() && message.qos < 2 ? queue : nullptr;
}

/// Returns false if the record was dropped.
bool Forwarder::send(MemoryQueue& queue, peer::Publish record, const Fanout& fanout) {
  const session::Message& message = *fanout.common.message;
  const auto copies = static_cast<uint32_t>(record.by_filter + record.recipients.size());
  if (copies == 0 && record.retained_version == 0) return true;
  if (!queue.admit(message, copies)) return false;
  record.event = fanout.common.event;
  record.message = session::encode(message, context_.durable.clock());
  queue.push(record, message, copies, context_.options.policy.waits_for_peers ? fanout.ack : nullptr);
  return true;
}

std::optional<peer::Recipient> Forwarder::choose(ByteView group, const session::Message& message) {
  const RouteTable::Search search{message.topic, message.qos, message.retain,
                                  nullptr,       false,       context_.broker_options.shared_strategy};
  return context_.table.choose(group, search, context_.loop.random());
}

// --- holds

/// Begins a fence if the recipient could otherwise overtake earlier ones, which are on their way over the old node.
Forwarder::Step Forwarder::next_step(peer::Recipient& recipient) {
  const auto it = holds_.find(recipient.key);
  Hold* const hold = it == holds_.end() ? nullptr : &it->second;
  if (hold && hold->locked) return {hold};
  ClientRows* const client = context_.table.find_client(recipient.key);
  Location to = context_.table.next_hop(client, recipient.owner);
  if (!to.row || to.row->clean_stamp > recipient.stamp) return {};
  if (ended_after_move(context_.peers, *client, *to.row, recipient)) return {};
  const Location backlog = backlogs_.next(*client, *to.row, recipient.hops == 0 ? 0 : recipient.stamp);
  if (backlog.row) to = backlog;
  if (to.node != kSelf && recipient.hops >= kHopsMax) {
    recipient.hops = 2;  // as for any forwarded delivery
    Hold& paused = holds_[recipient.key];
    if (!paused.retry_at) paused.retry_at = context_.loop.now() + kLoopPause;
    return {&paused};
  }

  // A recipient with a later stamp has passed the old node already: the fence comes after it.
  if (recipient.hops == 0 || recipient.stamp < client->last_stamp) {
    if (hold && hold->fence) return {hold};
    const uint32_t old = client->last_node;
    if (old != kNoNode && old != kSelf && old != to.node && to.stamp > client->last_stamp &&
        to.row->clean_stamp <= client->last_stamp && (context_.peers[old].up() || !queues_[old].empty())) {
      const uint64_t id = context_.durable.next();
      const peer::Fence fence{{recipient.key, recipient.owner, client->last_stamp, 1}, context_.name(kSelf), id};
      const Instant now = context_.loop.now();
      Hold& fresh = holds_[recipient.key];
      fresh.fence = {id, old, queues_[old].push(fence, false), queues_[old].acknowledged(), now, now + kFenceTimeout};
      return {&fresh};
    }
    client->last_node = to.node;
    client->last_stamp = to.stamp;
  }
  // With the stamp of the session's present node, the recipient would count as one that has passed the backlog.
  recipient.stamp = backlog.row ? to.stamp : std::max(recipient.stamp, to.stamp);
  return {nullptr, to};
}

void Forwarder::fence_if_moved(const std::string& key, const std::string& owner) {
  peer::Recipient any{key, owner, UINT64_MAX};
  next_step(any);
}

bool Forwarder::fenced(const std::string& key) const {
  const auto it = holds_.find(key);
  return it != holds_.end() && it->second.fence;
}

void Forwarder::set_locked(const std::string& key, bool locked) {
  Hold& hold = holds_[key];
  hold.locked = locked;
  locked ? hold.release_acks() : release(key);
}

/// Dispatches the held items again, in their order. Those that still have to wait return to the hold.
void Forwarder::release(const std::string& key) {
  const auto it = holds_.find(key);
  it->second.retry_at.reset();
  if (it->second.locked) return;
  std::vector<Held> items = std::exchange(it->second.items, {});
  if (!it->second.fence) holds_.erase(it);
  for (Held& held : items) {
    if (auto* const fence = std::get_if<peer::Fence>(&held.item)) {
      on(std::move(*fence));
      continue;
    }
    auto& delivery = std::get<broker::Delivery>(held.item);
    held_bytes_ -= held_weight(delivery);
    --context_.counters.held;
    dispatch(std::move(delivery), held.ack);
    if (held.ack) held.ack->release();
  }
}

void Forwarder::on(peer::Fence fence) {
  const Step step = next_step(fence.recipient);
  if (step.hold) return step.hold->items.push_back({std::move(fence)});
  if (step.to.row && step.to.node != kSelf) {
    ++fence.recipient.hops;
    queues_[step.to.node].push(std::move(fence), false);
    return;
  }
  const peer::FenceDone done{fence.recipient.key, fence.id, step.to.stamp};
  const uint32_t origin = context_.table.number_of(fence.origin);
  if (origin == kSelf)  // later, because release() may be running
    context_.loop.post([this, done] { on(kSelf, done); });
  else if (origin != kNoNode)
    context_.send(origin, done);
}

void Forwarder::on(uint32_t node, const peer::FenceDone& done) {
  if (fenced(done.key) && holds_.at(done.key).fence->id == done.id)
    end_fence(done.key, done.stamp != 0 ? node : kNoNode, done.stamp);
}

void Forwarder::end_fence(const std::string& key, uint32_t node, uint64_t stamp) {
  holds_.at(key).fence.reset();
  if (ClientRows* const client = context_.table.find_client(key)) {
    client->last_node = node;
    client->last_stamp = std::max(client->last_stamp, stamp);
  }
  release(key);
}

void Forwarder::tick() {
  const Instant now = context_.loop.now();
  for (; !ack_timeouts_.empty() && ack_timeouts_.front().first <= now; ack_timeouts_.pop_front())
    ack_timeouts_.front().second();
  std::vector<std::string> late, paused;
  for (auto& [key, hold] : holds_) {
    if (hold.retry_at && now >= *hold.retry_at) paused.push_back(key);
    if (!hold.fence) continue;
    OpenFence& fence = *hold.fence;
    const uint64_t acknowledged = std::min(queues_[fence.node].acknowledged(), fence.position);
    if (std::exchange(fence.acknowledged, acknowledged) != acknowledged) fence.deadline = now + kFenceTimeout;
    if (now >= fence.deadline || held_bytes_ > kHeldBytesMax || discarding_) late.push_back(key);
    if (now - fence.began >= PeerQueue::kAckTimeout) hold.release_acks();
  }
  context_.counters.fence_timeouts += late.size();
  for (const std::string& key : late) end_fence(key, kNoNode, 0);
  for (const std::string& key : paused)
    if (holds_.contains(key)) release(key);
}

}  // namespace ph::cluster

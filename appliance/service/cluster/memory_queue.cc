#include "service/cluster/memory_queue.h"

#include <algorithm>

#include "service/cluster/peer_queue.h"

namespace ph::cluster {

size_t MemoryQueue::Entry::qos0_weight() const {
  return std::min(weight(), PeerQueue::kResidentBytes / 4);
}

bool MemoryQueue::expects_peer() {
  return host_ != nullptr && waiters_.expects(host_->state, host_->connected, shared_.loop.now());
}

/// Applies the changes of the node's connection and state since the last call.
void MemoryQueue::follow_host() {
  if (host_ == nullptr || host_->name != node_) host_ = shared_.hosts.find_host(node_);
  if (host_ == nullptr || !host_->connected || host_->connection != connection_) {
    window_ = window_bytes_ = 0;
    waiting_.clear();
  }
  if (host_ == nullptr) return drop(true);
  if (!host_->connected && host_->state == PeerState::down) return drop(false);
  if (std::exchange(connection_, host_->connection) == host_->connection) return;
  const PeerIdentity before = std::exchange(identity_, host_->identity);
  const bool restarted = before.id != identity_.id || before.incarnation != identity_.incarnation;
  gaps_.on_connected(shared_.loop.now());
  watch_.on_connected(restarted, shared_.loop.now());
  if (!restarted) return;
  received_ = 0;
  drop(true);  // the memory sessions have ended, and the new process compares its retained messages
}

void MemoryQueue::drop(bool also_sent) {
  for (; !entries_.empty() && (also_sent || !entries_.back().sent); entries_.pop_back()) {
    const Entry& last = entries_.back();
    shared_.book.drop(counters_, DropReason::peer_unreachable, {node_, last.copies, last.qos > 0});
    if (last.qos > 0) gaps_.dropped({last.topic, last.at, last.retained});
    bytes_ -= last.weight();
    qos0_bytes_ -= last.qos0_weight();
  }
}

void MemoryQueue::send(Channel channel, const peer::NodePacket& packet) {
  shared_.hosts.send(*host_, channel, pack(packet), 0, 0);
}

void MemoryQueue::pump() {
  follow_host();
  const Instant now = shared_.loop.now();
  while (const auto overdue = waiters_.take_overdue(expects_peer(), now)) {
    ++counters_.ack_timeouts;
    overdue->release();
  }
  if (entries_.empty()) waiters_.confirm(UINT64_MAX);  // dropped records are in `gaps_`
  follow_gaps(now);
  if (host_ == nullptr || !host_->connected) return;
  accept_waiting();
  if (std::exchange(acknowledges_, false)) send(Channel::metadata, peer::MemoryAck{received_});
  send_window();
}

// --- gaps in both directions

void MemoryQueue::follow_gaps(Instant now) {
  using Link = GapWatch::Link;
  const bool connected = host_ != nullptr && host_->connected;
  const ShardState shard = shared_.shard_state(*this);
  // A retained value without a known subscriber will only be stored there. A client that subscribes before that gets
  // the old value, and never the new one.
  if (std::exchange(was_up_, up()) && !up())
    for (const Entry& entry : entries_)
      if (entry.retained && entry.qos > 0 && entry.copies == 0) gaps_.dropped({entry.topic, entry.at, true});
  // A process that does not wait for its peers may acknowledge a message right after its last report.
  const bool confirmed = !waiters_.ahead_of_peer() && !shard.owes && (shard.waits || shared_.stopping);
  if (!connected)
    gaps_.on_absent(now);
  else if (auto report = gaps_.poll({up(), confirmed, shared_.stopping, shard.sync}, now))
    send(Channel::metadata, std::move(*report));

  if (host_ == nullptr)
    watch_.update(Link::removed, now);
  else if (connected)
    watch_.update(up() ? Link::up : Link::silent, now);
  else
    watch_.update(host_->state == PeerState::down ? Link::down : Link::closed, now);
  if (const auto from = watch_.take(shard.sync, now)) shared_.on_gap(node_, {}, *from, now);
}

void MemoryQueue::on(const peer::GapReport& report) {
  follow_host();
  if (report.standing > peer::Standing::ended) return shared_.hosts.reset(*host_, "invalid report");
  const Instant now = shared_.loop.now();
  gaps_.on(report);
  watch_.on(report.standing, now);
  for (const peer::Missed& missed : report.missed) {
    // The time of the report's journey makes the gap seem later. That must not reach the clients of a restarted node.
    const Instant last = now - std::chrono::milliseconds(std::min<uint64_t>(missed.age_ms, UINT32_MAX));
    // A restarted node reports its kept messages to each peer, also if only a third node has missed them.
    if (missed.before_connection && missed.topics.empty() && watch_.has_judged(last)) continue;
    shared_.on_gap(node_, missed, Instant::min(),
                   missed.before_connection ? std::min(last, watch_.connected_at()) : last);
  }
  if (!report.missed.empty() || report.standing == peer::Standing::ended) shared_.schedule();
}

// --- to the node

bool MemoryQueue::admit(const session::Message& message, uint32_t copies) {
  const uint8_t qos = message.qos;
  if (host_ == nullptr || host_->connection != connection_) follow_host();
  const bool down = host_ == nullptr || host_->state == PeerState::down || !usable();
  if (!down && bytes_ <= PeerQueue::kMemoryMax && (qos > 0 || qos0_bytes_ <= PeerQueue::kResidentBytes)) return true;
  shared_.book.turn_away(counters_, cause_of_refusal(down), {node_, copies, qos > 0});
  if (qos > 0 && copies > 0) gaps_.dropped({message.topic, shared_.loop.now(), message.retain});
  return false;
}

void MemoryQueue::push(const peer::Publish& record, const session::Message& message, uint32_t copies,
                       const broker::PublishCompletionPtr& ack) {
  const uint64_t position = ++shared_.last_position;
  const Instant now = shared_.loop.now();
  entries_.push_back({position, pack(record), message.qos > 0 ? message.topic : std::string(), now, copies, message.qos,
                      message.retain});
  shared_.book.enter(entries_.back().in_book());
  bytes_ += entries_.back().weight();
  qos0_bytes_ += entries_.back().qos0_weight();
  shared_.schedule();
  if (ack && expects_peer())
    waiters_.add(position, ack, now);
  else if (message.qos > 0)
    waiters_.skip(position);
}

void MemoryQueue::send_window() {
  peer::MemoryRecords packet;
  for (; window_ < entries_.size() && window_bytes_ < PeerQueue::kWindowBytes; ++window_) {
    Entry& entry = entries_[window_];
    put_varint(packet.bytes, entry.position);
    put_sized(packet.bytes, entry.bytes);
    entry.sent = true;
    window_bytes_ += entry.weight();
    if (packet.bytes.size() >= PeerQueue::kPacketBytes) send(Channel::messages, std::exchange(packet, {}));
  }
  if (!packet.bytes.empty()) send(Channel::messages, std::move(packet));
}

void MemoryQueue::on(const peer::MemoryAck& ack) {
  follow_host();
  for (; !entries_.empty() && entries_.front().sent && entries_.front().position <= ack.position;
       entries_.pop_front()) {
    const size_t weight = entries_.front().weight();
    bytes_ -= weight;
    qos0_bytes_ -= entries_.front().qos0_weight();
    ++counters_.sent;
    shared_.book.leave(entries_.front().in_book());
    if (window_ == 0) continue;
    --window_;
    window_bytes_ -= weight;
  }
  waiters_.confirm(ack.position);
  shared_.schedule();
}

uint64_t MemoryQueue::held() const {
  uint64_t out = 0;
  for (const Entry& entry : entries_) out += entry.in_book();
  return out;
}

// --- from the node

void MemoryQueue::on(peer::MemoryRecords records) {
  follow_host();
  if (waiting_.size() > PeerQueue::kWindowBytes) return shared_.hosts.reset(*host_, "records exceed the window");
  if (waiting_.empty())
    waiting_ = std::move(records.bytes);
  else
    waiting_.append(records.bytes);
  accept_waiting();
  shared_.schedule();
}

void MemoryQueue::accept_waiting() {
  if (waiting_.empty()) return;
  const Duration clock_offset = shared_.hosts.clock_offset(*host_);
  for (Reader in(waiting_); !in.at_end();) {
    const size_t consumed = waiting_.size() - in.rest().size();
    const uint64_t position = in.varint();
    const ByteView record = in.sized();
    if (!in.ok()) {
      shared_.hosts.reset(*host_, "truncated record");
      break;
    }
    if (position > received_) {
      if (!shared_.accept(record, clock_offset)) {
        waiting_.erase(0, consumed);
        return;
      }
      received_ = position;
      ++counters_.received;
    }
    acknowledges_ = true;
  }
  waiting_.clear();
  if (waiting_.capacity() > 2 * PeerQueue::kPacketBytes) waiting_.shrink_to_fit();
}

// --- all queues

std::shared_ptr<MemoryQueue> MemoryQueues::of(const std::string& node) {
  std::shared_ptr<MemoryQueue>& queue = queues_[node];
  if (!queue) queue = std::make_shared<MemoryQueue>(shared_, node);
  return queue;
}

void MemoryQueues::pump() {
  for (const auto& [node, queue] : queues_) queue->pump();
  std::erase_if(queues_, [](const auto& one) { return !one.second->is_member() && one.second.use_count() == 1; });
}

bool MemoryQueues::busy() const {
  return std::ranges::any_of(queues_, [](const auto& one) {
    return one.second->up() && (!one.second->empty() || !one.second->gaps().finished());
  });
}

size_t MemoryQueues::entries() const {
  size_t out = 0;
  for (const auto& [node, queue] : queues_) out += queue->entries();
  return out;
}

uint64_t MemoryQueues::held() const {
  uint64_t out = 0;
  for (const auto& [node, queue] : queues_) out += queue->held();
  return out;
}

PeerCounters MemoryQueues::counters_of(const std::string& node) const {
  const auto it = queues_.find(node);
  return it == queues_.end() ? PeerCounters{} : it->second->counters();
}

}  // namespace ph::cluster

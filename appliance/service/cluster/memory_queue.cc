#include "service/cluster/memory_queue.h"

#include <algorithm>

#include "service/cluster/peer_queue.h"

namespace ph::cluster {

size_t MemoryQueue::Entry::qos0_weight() const {
  return std::min(weight(), PeerQueue::kResidentBytes / 4);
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
  if (before.id == identity_.id && before.incarnation == identity_.incarnation) return;
  received_ = 0;
  drop(true);  // the memory sessions have ended, and the new process compares its retained messages
}

void MemoryQueue::drop(bool also_sent) {
  for (; !entries_.empty() && (also_sent || !entries_.back().sent); entries_.pop_back()) {
    counters_.dropped_unreachable += entries_.back().copies;
    bytes_ -= entries_.back().weight();
    qos0_bytes_ -= entries_.back().qos0_weight();
  }
}

void MemoryQueue::send(Channel channel, const peer::NodePacket& packet) {
  shared_.hosts.send(*host_, channel, pack(packet), 0, 0);
}

void MemoryQueue::pump() {
  follow_host();
  const Instant now = shared_.loop.now();
  for (; !waiters_.empty() && (!up() || waiters_.front().deadline <= now); waiters_.pop_front()) {
    ++counters_.ack_timeouts;
    waiters_.front().ack->release();
  }
  if (host_ == nullptr || !host_->connected) return;
  accept_waiting();
  if (std::exchange(acknowledges_, false)) send(Channel::metadata, peer::MemoryAck{received_});
  send_window();
}

// --- to the node

bool MemoryQueue::admit(uint8_t qos, uint32_t copies) {
  if (host_ == nullptr || host_->connection != connection_) follow_host();
  const bool down = host_ == nullptr || host_->state == PeerState::down || !usable();
  if (!down && bytes_ <= PeerQueue::kMemoryMax && (qos > 0 || qos0_bytes_ <= PeerQueue::kResidentBytes)) return true;
  (down ? counters_.dropped_unreachable : counters_.dropped_queue_full) += copies;
  return false;
}

void MemoryQueue::push(const peer::Publish& record, uint32_t copies, const broker::PublishCompletionPtr& ack) {
  const uint64_t position = ++shared_.last_position;
  entries_.push_back({position, pack(record), copies});
  bytes_ += entries_.back().weight();
  qos0_bytes_ += entries_.back().qos0_weight();
  shared_.schedule();
  if (!ack || !up()) return;
  ack->hold();
  waiters_.push_back({position, shared_.loop.now() + PeerQueue::kAckTimeout, ack});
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
    if (window_ == 0) continue;
    --window_;
    window_bytes_ -= weight;
  }
  for (; !waiters_.empty() && waiters_.front().position <= ack.position; waiters_.pop_front())
    waiters_.front().ack->release();
  shared_.schedule();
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
  return std::ranges::any_of(queues_, [](const auto& one) { return one.second->up() && !one.second->empty(); });
}

PeerCounters MemoryQueues::counters_of(const std::string& node) const {
  const auto it = queues_.find(node);
  return it == queues_.end() ? PeerCounters{} : it->second->counters();
}

}  // namespace ph::cluster

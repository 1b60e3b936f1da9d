#include "service/cluster/peer_queue.h"

#include "base/log.h"

namespace ph::cluster {
namespace {

constexpr size_t kSpoolPageBytes = 256 * 1024;
constexpr size_t kMovedPageMessages = 512;
constexpr Duration kSpoolReadRetry = 1s;

}  // namespace

void PeerQueue::open() {
  prefix_ = keys::of_node(keys::kSpool, context_.name(node_));
  last_ = context_.number();
  waiting_.push_back({.run_end = last_, .durable = true});  // the spool of earlier incarnations
  on_disk_.add(0, last_);
  context_.book.open(static_cast<int64_t>(peer_.record.spool_records));
}

uint64_t PeerQueue::push(const peer::Record& record, bool durable, uint32_t copies, uint8_t qos) {
  last_ = context_.number();
  Entry entry{last_, 0, pack(record), copies, durable};
  entry.qos = qos;
  context_.book.enter(entry.in_book());
  context_.mail.schedule_push();
  if (durable) {
    spool_all();
    spool(entry);
    if (memory_ > kResidentBytes || !peer_.connected) {
      extend_run(last_);
      return last_;
    }
  }
  memory_ += entry.weight();
  waiting_.push_back(std::move(entry));
  return last_;
}

void PeerQueue::extend_run(uint64_t from) {
  if (waiting_.empty() || waiting_.back().run_end == 0) waiting_.push_back({.position = from, .durable = true});
  waiting_.back().run_end = last_;
}

uint64_t PeerQueue::push_moved(const MovedQueue& queue) {
  const uint64_t positions = queue.end - queue.begin;
  context_.record.offset += positions;
  last_ = context_.number();
  spool_all();
  spool({last_, 0, peer::pack(queue)});
  context_.book.enter();
  extend_run(last_ - positions);
  return last_;
}

void PeerQueue::push_unspooled(const peer::Record& record) {
  const bool spooled = !awaits() || memory_ > kResidentBytes;
  push(record, spooled);
  if (spooled) return;
  waiting_.back().unspooled = true;
  context_.book.enter();
  ++unspooled_;
}

void PeerQueue::spool(const Entry& entry) {
  PeerRecord& totals = context_.change_record(node_);
  ++totals.spool_records;
  totals.spool_bytes += entry.bytes.size();
  context_.durable.put(session::keys::of(prefix_, entry.position), entry.bytes);
  on_disk_.add(context_.durable.turn(), last_);
}

void PeerQueue::spool_all() {
  for (auto* entries : {&waiting_, &window_})
    for (auto it = entries->rbegin(); unspooled_ > 0 && it != entries->rend(); ++it) {
      if (!std::exchange(it->unspooled, false)) continue;
      --unspooled_;
      it->durable = true;
      spool(*it);
      spool_turn_ = context_.durable.turn();
    }
}

void PeerQueue::await(const broker::PublishCompletionPtr& ack) {
  if (!ack || !context_.options.policy.waits_for_peers || !expects_peer()) return waiters_.skip(last_);
  waiters_.add(last_, ack, context_.loop.now());
}

void PeerQueue::pump() {
  const uint64_t on_disk = on_disk_.get(context_.durable);
  std::string packet;
  while (peer_.connected && !waiting_.empty() && window_bytes_ < kWindowBytes) {
    Entry& next = waiting_.front();
    if (next.durable && next.position > on_disk) break;
    if (next.run_end != 0) {
      if (!load_page(std::min(next.run_end, on_disk))) break;
      continue;
    }
    if (packet.empty()) packet.reserve(std::min(memory_ - window_bytes_, kPacketBytes));
    put_varint(packet, next.position);
    put_sized(packet, next.bytes);
    next.sent = true;
    window_bytes_ += next.weight();
    window_.push_back(std::move(next));
    waiting_.pop_front();
    if (packet.size() >= kPacketBytes) context_.links.send(node_, Channel::messages, std::exchange(packet, {}));
  }
  if (packet.size() < packet.capacity() / 4) packet.shrink_to_fit();  // the link accounts only for its size
  if (!packet.empty()) context_.links.send(node_, Channel::messages, std::move(packet));
}

/// Replaces the beginning of the first entry, a run, by its records. Returns false if the disk fails.
bool PeerQueue::load_page(uint64_t upto) {
  if (context_.loop.now() < read_again_) return false;
  Entry& run = waiting_.front();
  std::vector<Entry> page;
  size_t bytes = 0;
  uint64_t next = upto + 1;
  std::optional<MovedQueue> moved;
  uint64_t moved_at = 0;
  const auto read = [&](ByteView key, ByteView value) {
    const uint64_t position = session::keys::number_in(key, prefix_).value_or(UINT64_MAX);
    if (position > upto) return false;
    moved = MovedQueue::decode(value);
    moved_at = position;
    if (moved) return false;
    bytes += page.emplace_back(Entry{position, 0, std::string(value), 0, true}).weight();
    return bytes < kSpoolPageBytes;
  };
  const auto scanned = context_.journal.pass_damage(
      keys::kSpool, context_.journal.store().scan_from(prefix_, session::keys::of(prefix_, run.position), read));
  if (!scanned) {
    log_error("cluster_spool_unreadable", {{"peer", context_.name(node_)}, {"error", scanned.error().to_string()}});
    read_again_ = context_.loop.now() + kSpoolReadRetry;
    return false;
  }
  if (moved && page.empty()) return load_moved(*moved, moved_at);
  if (moved || bytes >= kSpoolPageBytes) next = page.back().position + 1;
  replace_front(std::move(page), next);
  return true;
}

/// Does the same for a run that begins within the MovedQueue at this position.
bool PeerQueue::load_moved(const MovedQueue& queue, uint64_t position) {
  const auto position_of = [&](uint64_t sequence) { return position - (queue.end - sequence); };
  const uint64_t from = queue.end - std::min(queue.end - queue.begin, position - waiting_.front().position);
  const session::KeptPage kept = context_.durable.load(queue.uid, from, kMovedPageMessages, kSpoolPageBytes, {});
  if (kept.failed) {
    read_again_ = context_.loop.now() + kSpoolReadRetry;
    return false;
  }
  std::vector<Entry> page;
  for (const session::KeptEntry& e : kept.entries) {
    if (!e.message || e.sequence >= queue.end) continue;
    page.push_back({.position = position_of(e.sequence),
                    .bytes = pack(moved_entry(queue.row, e, context_.durable.clock())),
                    .durable = true,
                    .uid = queue.uid,
                    .sequence = e.sequence,
                    .message = e.message->number});
  }
  const bool ends = kept.end || kept.next >= queue.end;
  if (ends)  // the peer acknowledges an empty fence without any effect
    page.push_back({.position = position,
                    .bytes = pack(peer::Record(peer::Fence{})),
                    .durable = true,
                    .uid = queue.more ? 0 : queue.uid,
                    .record_bytes = peer::pack(queue).size()});
  replace_front(std::move(page), ends ? position + 1 : position_of(kept.next));
  return true;
}

/// Puts the page in the place of the first run's positions below `next`.
void PeerQueue::replace_front(std::vector<Entry> page, uint64_t next) {
  waiting_.front().position = next;
  if (next > waiting_.front().run_end) waiting_.pop_front();
  for (auto it = page.rbegin(); it != page.rend(); ++it) {
    memory_ += it->weight();
    waiting_.push_front(std::move(*it));
  }
}

void PeerQueue::on(const peer::Ack& ack) {
  for (; !window_.empty() && window_.front().position <= ack.position; window_.pop_front()) {
    const Entry& entry = window_.front();
    acknowledged_ = entry.position;
    window_bytes_ -= entry.weight();
    ++peer_.counters.sent;
    context_.book.leave(entry.in_book());
    erase(entry);
  }
  if (empty()) reset_totals();
  waiters_.confirm(acknowledged_);
}

/// The queue is empty. If its totals still have records, the store has skipped them as damaged.
void PeerQueue::reset_totals() {
  peer_.record.spool_bytes = 0;
  if (peer_.record.spool_records == 0) return;
  const uint64_t lost = std::exchange(context_.change_record(node_).spool_records, 0);
  context_.book.drop(peer_.counters, DropReason::peer_spool_unreadable, {peer_.place.node, lost});
}

uint64_t PeerQueue::held() const {
  uint64_t out = peer_.record.spool_records;
  for (const auto* entries : {&waiting_, &window_})
    for (const Entry& entry : *entries) out += entry.durable ? 0 : entry.in_book();
  return out;
}

void PeerQueue::erase(const Entry& entry) {
  memory_ -= entry.weight();
  unspooled_ -= entry.unspooled;
  if (!entry.durable) return;
  if (entry.sequence != 0) return context_.durable.remove(entry.uid, entry.sequence, entry.message);
  if (entry.uid != 0) context_.durable.ended(entry.uid);
  PeerRecord& totals = context_.change_record(node_);
  totals.spool_records -= std::min<uint64_t>(totals.spool_records, 1);
  totals.spool_bytes -=
      std::min<uint64_t>(totals.spool_bytes, entry.record_bytes != 0 ? entry.record_bytes : entry.bytes.size());
  context_.durable.erase(session::keys::of(prefix_, entry.position));
}

std::vector<std::string> PeerQueue::take_page() {
  spool_all();
  on_connected(true);
  const uint64_t on_disk = on_disk_.get(context_.durable);
  if (!waiting_.empty() && waiting_.front().run_end != 0 && waiting_.front().position <= on_disk)
    load_page(std::min(waiting_.front().run_end, on_disk));
  std::vector<std::string> out;
  for (; !waiting_.empty() && waiting_.front().run_end == 0; waiting_.pop_front()) {
    context_.book.move_out(waiting_.front().in_book());
    erase(waiting_.front());
    if (waiting_.front().durable) out.push_back(std::move(waiting_.front().bytes));
  }
  if (empty()) reset_totals();
  return out;
}

void PeerQueue::on_connected(bool restarted) {
  for (; !window_.empty(); window_.pop_back()) waiting_.push_front(std::move(window_.back()));
  window_bytes_ = 0;
  if (restarted) drop(true);
}

void PeerQueue::drop_unsent() {
  const bool any = has_memory_sessions();
  const size_t before = waiting_.size();
  drop(false);
  if (any && peer_.memory && waiting_.size() != before) peer_.memory->gaps().dropped({.at = context_.loop.now()});
}

void PeerQueue::drop(bool also_sent) {
  std::erase_if(waiting_, [&](const Entry& entry) {
    if (entry.durable || entry.copies == 0 || (entry.sent && !also_sent)) return false;
    context_.book.drop(peer_.counters, DropReason::peer_unreachable, {peer_.place.node, entry.copies, entry.qos > 0});
    memory_ -= entry.weight();
    return true;
  });
}

void PeerQueue::tick() {
  const Instant now = context_.loop.now();
  while (auto overdue = waiters_.take_overdue(expects_peer(), now)) {
    ++peer_.counters.ack_timeouts;
    spool_all();
    context_.durable.after(spool_turn_, [ack = std::move(overdue)] { ack->release(); });
  }
}

}  // namespace ph::cluster

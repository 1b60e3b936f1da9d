#include "core/session/session.h"

#include <algorithm>
#include <utility>

namespace ph::session {
namespace {

/// The same entry has the same packet id whenever it is sent, so it need not be written.
uint16_t packet_id_of(uint64_t sequence) {
  return static_cast<uint16_t>((sequence - 1) % 65535 + 1);
}

// In memory of a client that reads too slowly; the rest of its queue is in the store. Durable sessions only.
constexpr size_t kResidentMessages = 256;
constexpr size_t kResidentBytes = 256 * 1024;

constexpr size_t kReserveMessages = 4;
constexpr size_t kReserveBytes = 2;

// Budgets. A message in flight may take twice what a queued one may, so that a client that reads gets its messages
// while queues of the same user use up the budget.
constexpr size_t kEntryBytes = 100;  // of an entry beside its message
constexpr uint64_t kFlightTimes = 2;
// Sixteenths of a user's budget up to which its queues grow. Forgotten sessions thus leave room for connected ones, and
// long queues for short ones. The short queue of a connected session has the whole budget.
constexpr uint64_t kLongOfflineSixteenths = 12;
constexpr uint64_t kLongConnectedSixteenths = 14;
constexpr uint64_t kShortOfflineSixteenths = 15;

/// Returns the bytes of the disk that a user keeps when something else fills it: such a user is not the cause, and must
/// not lose acknowledged messages. A full disk refuses publishers instead.
uint64_t always_bytes(const Charge& disk) {
  return std::max<uint64_t>(uint64_t{1} << 20, disk.pool_peak() / 8);
}

}  // namespace

void Session::attach(Output& output, const Attachment& attachment) {
  output_ = &output;
  attachment_ = attachment;
  // The record of the session contains this bound, so a reload must not raise it while the client is connected.
  attachment_.receive_max =
      static_cast<uint16_t>(std::min<size_t>(context_->limits.inflight_max, attachment.receive_max));
  aliases_ = attachment.topic_alias_max ? std::make_unique<TopicAliases>(attachment.topic_alias_max) : nullptr;
  resent_ = 0;
  pubrels_due_ = 0;
  for (size_t i = 0; i < inflight_.size(); ++i) inflight_[i].pubrel_due = false;  // resume() sends them
  if (!durable()) return;
  keeper().touch(*this);
  shared_.attach_turn = keeper().turn();
}

void Session::resume(Instant now) {
  pump(now);
}

void Session::detach(Instant now) {
  output_ = nullptr;
  aliases_.reset();
  detached_at_ = now;
  for (size_t i = 0; i < inflight_.size(); ++i) SharedBacklog(*this).note(inflight_[i].shared, inflight_[i].sequence);
  if (durable()) {
    spill();
    keeper().touch(*this);
  }
  charge();
}

std::optional<Instant> Session::ends_at() const {
  if (expiry_ == kNeverExpires) return std::nullopt;
  return detached_at_ + std::chrono::seconds(expiry_ == 0 && will_ ? will_->delay : expiry_);
}

size_t Session::window() const {
  return std::min<size_t>(context_->limits.inflight_max, attachment_.receive_max);
}

/// Returns true if the session exceeds its budget. The output then notifies it when there is room again.
bool Session::congested() {
  const size_t soft = context_->limits.output_soft;
  if (output_->unsent_bytes() <= soft) return false;
  output_->notify_below(soft / 2);
  return true;
}

bool Session::withheld(const Outgoing& message) {
  if (!context_->may_receive || context_->may_receive(*this, output_, message.view().topic)) return false;
  context_->counters.receive_denied.add();
  return true;
}

bool Session::fits(const Outgoing& message, const Copy& copy, Instant now) {
  // The size of a packet is only computed where it can matter.
  if (attachment_.packet_max == 0xFFFFFFFF) return true;
  const MessageView& m = message.view();
  constexpr size_t kHeadMax = 64;
  const size_t most =
      m.topic.size() + m.payload.size() + m.properties.size() + kHeadMax + 6 * copy.subscription_ids.size();
  if (most <= attachment_.packet_max) return true;
  if (message.size(attachment_.version, copy, now) <= attachment_.packet_max) return true;
  context_->counters.dropped_too_large.add();  // [MQTT-3.1.2-25]: as if it had been sent
  return false;
}

size_t Session::mount_size(ByteView topic) const {
  const std::string& mount = attachment_.mountpoint;
  return !mount.empty() && topic.size() > mount.size() && topic.starts_with(mount) ? mount.size() : 0;
}

void Session::write(Outgoing& message, const Copy& copy, Instant now) {
  if (output_->taker) [[unlikely]] {
    const size_t i = find(copy.packet_id);  // deliver() makes the entry afterwards
    output_->taker->take(message.share(), copy, i < inflight_.size() ? inflight_[i].sequence : next_sequence_);
  } else if (aliases_ || !attachment_.mountpoint.empty()) {
    Copy own = copy;
    own.topic_skip = mount_size(message.view().topic);
    // A new alias adds three bytes: not where they might be too many.
    constexpr size_t kAlias = 3;
    if (aliases_ && (attachment_.packet_max == 0xFFFFFFFF ||
                     message.size(attachment_.version, own, now) + kAlias <= attachment_.packet_max)) {
      const TopicAliases::Use use = aliases_->use(message.view().topic);
      own.topic_alias = use.alias;
      own.topic_known = use.known;
    }
    message.write(*output_, attachment_.version, own, now);
  } else {
    message.write(*output_, attachment_.version, copy, now);
  }
  context_->counters.messages_out.add();
  context_->counters.messages_out_of(copy.qos).add();
}

void Session::deliver(Outgoing& message, Copy copy, Instant now, bool hold) {
  if (withheld(message)) return;
  copy.qos = std::min(copy.qos, message.view().qos);
  if (!output_) return enqueue(message, copy, now);
  if (copy.qos == 0) {
    if (mqueue_qos0_ > 0) {  // after the messages that wait already
      enqueue(message, copy, now);
      return pump(now);
    }
    if (congested()) {
      if (hold) return enqueue(message, copy, now);
      context_->counters.dropped_slow_consumer.add();
      return;
    }
    if (fits(message, copy, now)) write(message, copy, now);
    return;
  }
  const bool waits =
      !mqueue_.empty() || !stored_.empty() || resent_ < inflight_.size() || inflight_.size() >= window() || congested();
  const MessageView& m = message.view();
  const size_t bytes = m.topic.size() + m.payload.size() + m.properties.size();
  if (!waits && durable() && !disk_.fits(bytes + kEntryBytes, kFlightTimes, always_bytes(disk_))) {
    context_->counters.limit_user_budget.add();
    context_->counters.limit_queue_disk.add();
    return context_->counters.dropped_queue_full.add();
  }
  const bool once = copy.qos == 2 || (m.qos == 2 && copy.shared && *copy.shared);  // see promote()
  if (waits || (durable() && once)) {  // a durable QoS 2 message is sent once its packet id is on disk
    enqueue(message, copy, now, !waits);
    return waits ? void() : pump(now);
  }
  copy.packet_id = durable() ? packet_id_of(next_sequence_) : next_packet_id();
  if (durable() && find(copy.packet_id) < inflight_.size()) {  // of an entry 65,535 before this one
    enqueue(message, copy, now, true);
    return pump(now);
  }
  if (!fits(message, copy, now)) return;
  write(message, copy, now);
  Entry entry = make_entry(message, copy);
  flight_bytes_ += bytes;
  entry.packet_id = copy.packet_id;
  entry.sent = true;
  inflight_.push_back(std::move(entry));
  resent_ = inflight_.size();
  charge();
}

/// Makes a queue entry, and reports it to the keeper if the session is durable.
Session::Entry Session::make_entry(Outgoing& message, const Copy& copy) {
  Entry entry;
  entry.message = message.share();
  if (!copy.subscription_ids.empty())
    entry.subscription_ids.assign(copy.subscription_ids.begin(), copy.subscription_ids.end());
  entry.qos = copy.qos;
  entry.retain = copy.retain;
  if (copy.shared) entry.shared = *copy.shared;
  if (durable() && copy.qos > 0) {
    entry.sequence = next_sequence_++;
    note(copy, entry.message, entry.sequence);
    entry.turn = keeper().turn();
  }
  return entry;
}

void Session::enqueue(Outgoing& message, const Copy& copy, Instant now, bool passing) {
  const MessageView& m = message.view();
  const size_t bytes = m.topic.size() + m.payload.size() + m.properties.size();
  if (!passing && !make_room(bytes, copy.qos, now)) {
    context_->counters.dropped_queue_full.add();
    return;
  }
  Entry entry = make_entry(message, copy);
  SharedBacklog(*this).note(entry.shared, entry.sequence);
  if (entry.sequence != 0) {
    const bool behind = mqueue_.size() >= kResidentMessages || mqueue_bytes_ + bytes > kResidentBytes;
    if (!output_ || !stored_.empty() || behind) {
      store_only(std::move(entry));
      return charge();
    }
  }
  mqueue_bytes_ += bytes;
  if (copy.qos == 0) ++mqueue_qos0_;
  mqueue_.push_back(std::move(entry));
  charge();
}

/// Charges the user's budgets with the present size of the session: the disk with all stored messages, the memory with
/// the messages that only an offline session keeps there.
void Session::charge() {
  const size_t entries = mqueue_.size() + stored_.count + inflight_.size();
  const size_t stored = stored_.bytes + flight_bytes_ + entries * kEntryBytes;
  disk_.set(durable() ? stored + (output_ ? mqueue_bytes_ : 0) : 0);
  memory_.set(output_ ? 0 : mqueue_bytes_ + (durable() ? 0 : stored));
}

/// Returns whether the user's budget has no room for another message in the queue.
bool Session::over_budget(size_t bytes, uint8_t qos) {
  // A full disk refuses publishers, but the messages that it has admitted just before still arrive.
  if (durable() && qos > 0) return !disk_.fits(bytes + kEntryBytes, 1, always_bytes(disk_));
  return !output_ && !memory_.fits(bytes + kEntryBytes);
}

/// Only a durable queue without configured limits has a share. As a user does with the disk, a long queue takes at most
/// as much of its user's budget as it leaves to the others.
bool Session::over_share(uint64_t times, size_t more) const {
  const Budget* const user = disk_.budget();
  if (!durable() || !user || context_->limits.mqueue_messages_max || context_->limits.mqueue_bytes_max) return false;
  const uint64_t budget = std::max(always_bytes(disk_), (user->used() + user->pool().free()) / 2);
  more += (times - 1) * disk_.bytes();
  const uint64_t own = disk_.bytes() + more, all = user->used() + more;
  if (queued() < limits::kMqueueMessagesMax && own <= std::min<uint64_t>(limits::kMqueueBytesMax, budget / 8))
    return !output_ && all > budget / 16 * kShortOfflineSixteenths;
  return own > context_->share_max ||
         own + all > budget / 16 * (output_ ? kLongConnectedSixteenths : kLongOfflineSixteenths);
}

/// Drops messages from the queue until the new one fits. Returns false if the new one has to be dropped.
bool Session::make_room(size_t bytes, uint8_t qos, Instant now) {
  const SessionLimits& limits = context_->limits;
  const bool on_disk = durable() && qos > 0;
  if (bytes > limits.bytes_max(on_disk)) return false;
  if (limits.messages_max(durable()) == 0 && (!shared_.member || shared_.member->extra_messages == 0)) return false;
  // Older messages stay at a budget: their replacement would cost the disk as much again.
  if (over_budget(bytes, qos) || (on_disk && now >= spared_until_ && over_share(1, bytes + kEntryBytes))) {
    context_->counters.limit_user_budget.add();
    if (on_disk) context_->counters.limit_queue_disk.add();
    return false;
  }
  if (on_disk && now < spared_until_) return true;
  const auto exceeds = [&](size_t count, size_t count_max, size_t size, size_t size_max) {
    if (shared_.member) {
      count_max += shared_.member->extra_messages;
      size_max += shared_.member->extra_bytes;
    }
    return count >= count_max * (reserve_ ? kReserveMessages : 1) ||
           size + bytes > size_max * (reserve_ ? kReserveBytes : 1);
  };
  auto full = [&] {
    // Messages that were in flight before a restart are in the store, too, but do not count for the queue.
    const size_t count = mqueue_.size() + stored_.count - std::min(stored_.count, maybe_sent_);
    return exceeds(count, limits.messages_max(durable()), queued_bytes(), limits.bytes_max(durable())) ||
           (qos == 0 && exceeds(mqueue_qos0_, limits.memory_messages_max(), mqueue_bytes_, limits.memory_bytes_max()));
  };
  while (full()) {
    size_t victim = 0;
    if (mqueue_qos0_ > 0) {
      while (mqueue_[victim].qos != 0) ++victim;
    } else if (qos == 0) {
      return false;
    } else {  // messages that may have been sent are no part of the queue
      while (victim < mqueue_.size() && mqueue_[victim].sent) ++victim;
    }
    if (victim < mqueue_.size())
      drop_queued(victim, &Counters::dropped_queue_full);
    else if (!drop_stored())
      return true;  // all of it is still on its way to the disk: over the bound by one turn
  }
  return true;
}

bool Session::fuller_than(size_t quarters) const {
  const SessionLimits& limits = context_->limits;
  const size_t messages = limits.messages_max(durable()) * quarters / 4;
  if (messages == 0 && inflight_.size() >= window()) return true;
  if (queued() > messages || queued_bytes() > limits.bytes_max(durable()) / 4 * quarters) return true;
  return mqueue_qos0_ > limits.memory_messages_max() * quarters / 4 ||
         (mqueue_qos0_ > 0 && mqueue_bytes_ > limits.memory_bytes_max() / 4 * quarters);
}

void Session::drop_queued(size_t index, Counter Counters::* reason) {
  const Entry& q = mqueue_[index];
  mqueue_bytes_ -= bytes_of(q.message);
  if (q.qos == 0) --mqueue_qos0_;
  forget(q);
  mqueue_.erase(index);
  charge();
  (context_->counters.*reason).add();
}

void Session::pump(Instant now) {
  move_on(now);
  if (shared_.member && queued() == 0) shared_.member->extra_messages = shared_.member->extra_bytes = 0;
  charge();
}

void Session::move_on(Instant now) {
  while (output_) {
    if (pubrels_due_ > 0) send_due_pubrels();
    if (resent_ == inflight_.size() && mqueue_.empty() && stored_.empty()) return;
    if (congested()) return;
    if (resent_ < inflight_.size()) {
      Entry& entry = inflight_[resent_];
      if (!entry.released && resent_ >= window()) return;
      if (entry.qos == 2 && !may_send(entry.turn)) return;
      ++resent_;
      send_inflight(entry, now);
      continue;
    }
    if (mqueue_.empty()) {
      if (inflight_.size() >= window() || !load_page()) return;
      continue;
    }
    const Entry& front = mqueue_.front();
    if (!front.sent && front.message && expired(front.message->view(), now)) {  // one in flight is completed
      drop_queued(0, &Counters::dropped_expired);
      continue;
    }
    if (front.qos > 0) {
      if (inflight_.size() >= window() || !promote()) return;
      continue;
    }
    Entry q = std::move(mqueue_.front());
    mqueue_.pop_front();
    mqueue_bytes_ -= q.message->bytes();
    --mqueue_qos0_;
    context_->outgoing.reset(std::move(q.message));
    const Copy copy{0, q.retain, false, 0, q.subscription_ids};
    if (!withheld(context_->outgoing) && fits(context_->outgoing, copy, now)) write(context_->outgoing, copy, now);
  }
}

/// Gives the first of the queue a packet id and puts it in flight; false if it has to wait.
bool Session::promote() {
  Entry& q = mqueue_.front();
  // A group's QoS 2 message waits for the disk also if this member takes it with QoS 1. Otherwise a crash would hide
  // that it was sent, and a second member could get it.
  const bool once = q.qos == 2 || (q.shared && q.message && q.message->qos == 2);
  if (once && !may_send(q.turn)) return false;
  // After a crash, the group gets all unsent entries of a session whose record says that it was offline.
  if (once && q.shared && !may_send(shared_.attach_turn)) return false;
  uint16_t packet_id = q.sequence == 0 ? next_packet_id() : q.packet_id ? q.packet_id : packet_id_of(q.sequence);
  if (q.sequence != 0 && find(packet_id) < inflight_.size()) {
    // An entry 65,535 before this one is still in flight: another id, which has to be written down.
    ids_.last = packet_id;
    ids_.unused = 0;
    q.packet_id = packet_id = next_packet_id();
    keeper().change(uid_, q, 0);
    q.turn = keeper().turn();
    if (q.qos == 2 && !may_send(q.turn)) return false;
  }
  q.packet_id = packet_id;
  mqueue_bytes_ -= bytes_of(q.message);
  flight_bytes_ += bytes_of(q.message);
  inflight_.push_back(std::move(q));
  mqueue_.pop_front();
  return true;
}

void Session::on_drained(Instant now) {
  ++shared_.progress;
  pump(now);
}

void Session::send_inflight(Entry& entry, Instant now) {
  if (entry.released) return send_pubrel(entry.packet_id, ReasonCode::success);
  context_->outgoing.reset(entry.message);
  const Copy copy{entry.qos, entry.retain, entry.sent, entry.packet_id, entry.subscription_ids};
  entry.sent = true;
  if (!withheld(context_->outgoing) && fits(context_->outgoing, copy, now)) return write(context_->outgoing, copy, now);
  if (entry.sequence != 0) keeper().remove(uid_, entry.sequence, entry.message->number);
  if (durable()) keeper().touch(*this);
  flight_bytes_ -= bytes_of(entry.message);
  inflight_.erase(--resent_);
}

/// Returns an id that is neither 0 nor in flight [MQTT-2.2.1-3]. One search of inflight_ serves many calls.
uint16_t Session::next_packet_id() {
  while (ids_.unused == 0) {
    if (ids_.last == UINT16_MAX) ids_.last = 0;
    int limit = UINT16_MAX + 1;  // the next id that is in flight
    for (size_t i = 0; i < inflight_.size(); ++i)
      if (inflight_[i].packet_id > ids_.last) limit = std::min<int>(limit, inflight_[i].packet_id);
    ids_.unused = static_cast<uint16_t>(limit - ids_.last - 1);
    if (ids_.unused == 0) ++ids_.last;
  }
  --ids_.unused;
  return ++ids_.last;
}

size_t Session::find(uint16_t packet_id) const {
  size_t i = 0;
  while (i < inflight_.size() && inflight_[i].packet_id != packet_id) ++i;
  return i;
}

void Session::erase_inflight(size_t index, Instant now) {
  const Entry& entry = inflight_[index];
  ++shared_.progress;
  if (entry.pubrel_due) --pubrels_due_;
  if (entry.sequence != 0) {
    keeper().remove(uid_, entry.sequence, entry.message ? entry.message->number : 0);
    keeper().touch_queue(*this);
  }
  flight_bytes_ -= bytes_of(entry.message);
  inflight_.erase(index);
  if (index < resent_) --resent_;
  pump(now);
}

void Session::send_pubrel(uint16_t packet_id, ReasonCode reason) {
  if (reason == ReasonCode::success) {
    const auto ack = mqtt::short_ack(mqtt::PacketType::pubrel, packet_id);
    return output_->send_copy({ack.data(), ack.size()});
  }
  std::string bytes;
  mqtt::encode(mqtt::Ack{mqtt::PacketType::pubrel, packet_id, reason, {}}, attachment_.version, bytes);
  output_->send_copy(bytes);
}

ReasonCode Session::on_puback(uint16_t packet_id, Instant now) {
  const size_t i = find(packet_id);
  if (i == inflight_.size()) return ReasonCode::success;  // of a connection before: nothing to do
  if (inflight_[i].qos != 1) return ReasonCode::protocol_error;
  erase_inflight(i, now);
  return ReasonCode::success;
}

ReasonCode Session::on_pubrec(uint16_t packet_id, ReasonCode reason, Instant now) {
  const size_t i = find(packet_id);
  if (i == inflight_.size()) {
    if (!is_error(reason)) send_pubrel(packet_id, ReasonCode::packet_identifier_not_found);
    return ReasonCode::success;
  }
  Entry& entry = inflight_[i];
  if (entry.qos != 2) return ReasonCode::protocol_error;
  if (is_error(reason)) {
    erase_inflight(i, now);
    return ReasonCode::success;
  }
  if (!entry.released) {
    entry.released = true;
    if (entry.sequence != 0) {
      keeper().change(uid_, {entry.sequence, nullptr, {}, entry.qos, entry.retain, true, entry.packet_id},
                      entry.message->number);
      entry.turn = keeper().turn();
    }
    flight_bytes_ -= bytes_of(entry.message);
    entry.message = nullptr;
    charge();
  }
  // PUBREL promises that the message is not sent again: after a restart, too.
  if (may_send(entry.turn)) {
    send_pubrel(packet_id, ReasonCode::success);
  } else if (!std::exchange(entry.pubrel_due, true)) {
    ++pubrels_due_;
  }
  return ReasonCode::success;
}

void Session::send_due_pubrels() {
  for (size_t i = 0; i < resent_; ++i) {
    Entry& entry = inflight_[i];
    if (!entry.pubrel_due || !may_send(entry.turn)) continue;
    entry.pubrel_due = false;
    --pubrels_due_;
    send_pubrel(entry.packet_id, ReasonCode::success);
  }
}

ReasonCode Session::on_pubcomp(uint16_t packet_id, Instant now) {
  const size_t i = find(packet_id);
  if (i == inflight_.size()) return ReasonCode::success;
  if (!inflight_[i].released) return ReasonCode::protocol_error;
  erase_inflight(i, now);
  return ReasonCode::success;
}

void Session::release_foreign(const KeptEntry& foreign, Instant now) {
  Entry entry;
  entry.sequence = next_sequence_++;
  entry.qos = 2;
  entry.released = true;
  entry.packet_id = foreign.packet_id ? foreign.packet_id : packet_id_of(foreign.sequence);
  keeper().change(uid_, entry, 0);
  keeper().touch(*this);
  entry.turn = keeper().turn();
  store_only(std::move(entry));
  pump(now);
}

std::vector<Session::Inbound>::iterator Session::find_inbound(uint16_t packet_id, uint8_t qos) {
  return std::ranges::find_if(inbound_, [&](const Inbound& i) { return i.packet_id == packet_id && i.qos == qos; });
}

Session::Arrival Session::arrival(uint16_t packet_id, uint8_t qos, bool dup) const {
  for (const Inbound& i : inbound_) {
    if (i.packet_id != packet_id || i.qos != qos) continue;
    if (!i.taking) return Arrival::received;
    // A QoS 1 packet id is free again once the client has given up on it: without DUP it is another message.
    return qos == 2 || dup ? Arrival::taking : Arrival::fresh;
  }
  return Arrival::fresh;
}

void Session::taking(uint16_t packet_id, uint8_t qos) {
  inbound_.push_back({packet_id, qos, true});
}

bool Session::taken(uint16_t packet_id, uint8_t qos, bool accepted) {
  auto it = find_inbound(packet_id, qos);
  if (it == inbound_.end() || !it->taking) return false;
  if (qos == 2 && accepted) {
    it->taking = false;
    ++awaiting_release_;
  } else {
    inbound_.erase(it);
  }
  return true;
}

void Session::received(uint16_t packet_id) {
  inbound_.push_back({packet_id, 2, false});
  ++awaiting_release_;
}

ReasonCode Session::on_pubrel(uint16_t packet_id) {
  auto it = find_inbound(packet_id, 2);
  if (it == inbound_.end() || it->taking) return ReasonCode::packet_identifier_not_found;
  inbound_.erase(it);
  --awaiting_release_;
  if (durable()) keeper().inbound(uid_, packet_id, false);
  return ReasonCode::success;
}

void Session::end() {
  size_t lost = queued();
  for (size_t i = 0; i < inflight_.size(); ++i)
    if (!inflight_[i].released) ++lost;
  context_->counters.dropped_session_ended.add(lost);
  mqueue_.clear();
  inflight_.clear();
  stored_ = {};
  mqueue_bytes_ = mqueue_qos0_ = flight_bytes_ = resent_ = pubrels_due_ = 0;
  charge();
}

}  // namespace ph::session

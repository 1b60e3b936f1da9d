#include "core/session/session.h"

#include <algorithm>
#include <utility>

#include "core/session/command_observer.h"
#include "core/session/gateway_session.h"
#include "core/session/queue_sweep.h"

namespace ph::session {
namespace {

/// The same entry has the same packet id whenever it is sent, so it need not be written.
uint16_t packet_id_of(uint64_t sequence) {
  return static_cast<uint16_t>((sequence - 1) % 65535 + 1);
}

void note_missed(const Output* output, const MessageView& message) {
  if (message.retain && output && output->taker) output->taker->missed(message.topic);
}

// In memory of a client that reads too slowly; the rest of its queue is in the store. Durable sessions only.
constexpr size_t kResidentMessages = 256;
constexpr size_t kResidentBytes = 256 * 1024;

constexpr size_t kReserveMessages = 4;
constexpr size_t kReserveBytes = 2;

constexpr size_t kMemoryEntryBytes = 100;  // of an entry beside its message

size_t mount_size(const std::string& mount, ByteView topic) {
  return !mount.empty() && topic.size() > mount.size() && topic.starts_with(mount) ? mount.size() : 0;
}

auto find_inbound(auto& inbound, uint16_t packet_id, uint8_t qos) {
  return std::ranges::find_if(inbound, [&](const auto& i) { return i.packet_id == packet_id && i.qos == qos; });
}

void note_answer(const SessionContext& context, const Session& session, const KeptEntry& entry, ReasonCode reason) {
  if (entry.message && entry.message->command && context.commands)
    context.commands->answered(session, *entry.message, reason);
}

}  // namespace

void SessionContext::note_drop(const Session& session, const Message* message, DropReason why, bool was_sent) const {
  if (commands && message && (message->command || is_gateway_session(session.owner())))
    commands->dropped(session, *message, why, was_sent);
}

SessionDrop SessionContext::queue_full(size_t queued, bool durable) const {
  const bool by_count = queued >= limits.messages_max(durable);
  if (by_count ? limits.mqueue_messages_max.has_value() : limits.mqueue_bytes_max.has_value())
    return DropReason::session_queue_limit;
  return DropReason::session_queue_full;
}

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

bool Session::withheld(const Outgoing& message, uint8_t held_qos) {
  if (const Message* const ungranted = message.ungranted(); ungranted && is_gateway_session(owner())) {
    if (context_->command_refused) context_->command_refused(*ungranted, client_id());
    return true;
  }
  if (message.command() && context_->commands && context_->commands->drops_foreign(*message.command(), held_qos))
    return true;
  if (!context_->may_receive || context_->may_receive(*this, output_, message.view().topic)) return false;
  drop(DropReason::receive_denied, held_qos);
  const bool was_sent = held_qos > 0 && inflight_[resent_ - 1].sent;  // only send_inflight() holds an entry
  context_->note_drop(*this, message.command(), DropReason::receive_denied, was_sent);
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
  drop(DropReason::message_too_large, copy.qos);  // [MQTT-3.1.2-25]: as if it had been sent
  context_->note_drop(*this, message.command(), DropReason::message_too_large, copy.dup);
  return false;
}

void Session::write(Outgoing& message, const Copy& copy, Instant now) {
  if (output_->taker) [[unlikely]] {
    const size_t i = find(copy.packet_id);  // deliver() makes the entry afterwards
    output_->taker->take(message.share(), copy, i < inflight_.size() ? inflight_[i].sequence : next_sequence_);
  } else if (aliases_ || !attachment_.mountpoint.empty()) {
    Copy own = copy;
    own.topic_skip = mount_size(attachment_.mountpoint, message.view().topic);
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
  if (message.command() && copy.qos == 0 && context_->commands) [[unlikely]]
    context_->commands->sent(*this, *message.command());
  context_->counters.messages_out.add();
  context_->counters.messages_out_of(copy.qos).add();
}

void Session::deliver(Outgoing& message, Copy copy, Instant now, bool hold) {
  if (withheld(message, 0)) return;
  copy.qos = std::min(copy.qos, message.view().qos);
  if (copy.qos > 0) context_->book.enter();
  if (marks.evicted && copy.qos > 0) [[unlikely]] {  // it must not follow a gap
    context_->note_drop(*this, message.command(), DropReason::session_disk_full);
    return drop(DropReason::session_disk_full, copy.qos);
  }
  if (!output_) return enqueue(message, copy, now);
  if (copy.qos == 0) {
    if (mqueue_qos0_ > 0) {  // after the messages that wait already
      enqueue(message, copy, now);
      return pump(now);
    }
    if (congested()) {
      if (hold) return enqueue(message, copy, now);
      context_->counters.dropped_slow_consumer.add();
      return note_missed(output_, message.view());
    }
    if (fits(message, copy, now)) write(message, copy, now);
    return;
  }
  const bool waits =
      !mqueue_.empty() || !stored_.empty() || resent_ < inflight_.size() || inflight_.size() >= window() || congested();
  const MessageView& m = message.view();
  const size_t bytes = m.topic.size() + m.payload.size() + m.properties.size();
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
  if (entry.message->command) shared_.commands = true;
  if (!copy.subscription_ids.empty())
    entry.subscription_ids.assign(copy.subscription_ids.begin(), copy.subscription_ids.end());
  entry.qos = copy.qos;
  entry.retain = copy.retain;
  if (copy.shared) entry.shared = *copy.shared;
  if (durable() && copy.qos > 0) {
    entry.sequence = next_sequence_++;
    keeper().add(uid_, entry.sequence, entry.message, copy.qos, copy.retain, copy.subscription_ids, entry.shared);
    keeper().touch_queue(*this);
    entry.turn = keeper().turn();
  }
  return entry;
}

void Session::enqueue(Outgoing& message, const Copy& copy, Instant now, bool passing) {
  const MessageView& m = message.view();
  const size_t bytes = m.topic.size() + m.payload.size() + m.properties.size();
  if (!passing && !make_room(bytes, copy.qos, now)) {
    note_missed(output_, m);
    const Message* const refused = is_gateway_session(owner()) ? message.share().get() : message.command();
    return context_->note_drop(*this, refused, DropReason::session_queue_full);
  }
  Entry entry = make_entry(message, copy);
  if (!durable() && copy.qos > 0 && context_->overflow && overflows(bytes)) [[unlikely]] {
    overflow(std::move(entry));
    if (inflight_.empty() && mqueue_.empty()) pump(now);  // no acknowledgement will
    return;
  }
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

/// Charges the user's budgets with the present size of the session: the disk with its entries, and the memory with the
/// messages that only an offline session keeps there. The journal counts the stored messages, each once.
void Session::charge() {
  disk_.set((durable() ? held() : stored_.count) * kStoredEntryBytes);
  const size_t unstored = durable() ? 0 : flight_bytes_ + (mqueue_.size() + inflight_.size()) * kMemoryEntryBytes;
  memory_.set(output_ ? 0 : mqueue_bytes_ + unstored);
}

/// Returns whether the next message of a clean session with QoS 1 or 2 has to wait in the store.
bool Session::overflows(size_t bytes) const {
  const SessionLimits& limits = context_->limits;
  const bool by_count =
      !limits.mqueue_messages_max && mqueue_.size() >= limits::kMqueueMessagesMax * (reserve_ ? kReserveMessages : 1);
  const bool by_size =
      !limits.mqueue_bytes_max && mqueue_bytes_ + bytes > limits::kMqueueBytesMax * (reserve_ ? kReserveBytes : 1);
  return !stored_.empty() || by_count || by_size;
}

/// Appends an entry to the stored part of a clean session's queue. If the disk has no room, the client would miss this
/// message and get later ones, without knowing. So the session ends.
void Session::overflow(Entry entry) {
  Overflow& store = *context_->overflow;
  if (!store.has_room()) {
    marks.evicted = true;
    drop(DropReason::session_disk_full, entry.qos);
    context_->note_drop(*this, entry.message.get(), DropReason::session_disk_full);
    return store.disconnect(*this);
  }
  if (!std::exchange(marks.overflowed, true)) uid_ = store.open();
  entry.sequence = next_sequence_++;
  store.add(uid_, entry);
  entry.turn = keeper().turn();
  SharedBacklog(*this).note(entry.shared, entry.sequence);
  store_only(std::move(entry));
  charge();
}

/// Drops messages from the queue until the new one fits. Returns false if it has dropped the new one instead.
bool Session::make_room(size_t bytes, uint8_t qos, Instant now) {
  const SessionLimits& limits = context_->limits;
  const bool has_disk = durable() || context_->overflow;  // then only configured limits apply to QoS 1 and 2
  const bool storable = has_disk && qos > 0;
  const auto refuse = [&](SessionDrop why) {
    drop(why, qos);
    return false;
  };
  if (bytes > limits.bytes_max(storable) ||
      (limits.messages_max(has_disk) == 0 && (!shared_.member || shared_.member->extra_messages == 0)))
    return refuse(context_->queue_full(0, has_disk));
  if (!storable && !output_ && !memory_.fits(bytes + kMemoryEntryBytes)) {
    context_->counters.limit_user_budget.add();
    return refuse(DropReason::session_queue_full);
  }
  if (durable() && qos > 0 && now < spared_until_) return true;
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
    return exceeds(count, limits.messages_max(has_disk), queued_bytes(), limits.bytes_max(has_disk)) ||
           (qos == 0 && exceeds(mqueue_qos0_, limits.memory_messages_max(), mqueue_bytes_, limits.memory_bytes_max()));
  };
  while (full()) {
    size_t victim = 0;
    if (mqueue_qos0_ > 0) {
      while (mqueue_[victim].qos != 0) ++victim;
    } else if (qos == 0) {
      return refuse(context_->queue_full(queued(), has_disk));
    } else {  // messages that may have been sent are no part of the queue
      while (victim < mqueue_.size() && mqueue_[victim].sent) ++victim;
    }
    if (victim < mqueue_.size())
      drop_queued(victim, context_->queue_full(queued(), has_disk));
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

void Session::drop_queued(size_t index, SessionDrop why) {
  const Entry& q = mqueue_[index];
  mqueue_bytes_ -= bytes_of(q.message);
  if (q.qos == 0) --mqueue_qos0_;
  if (q.sequence != 0) {
    keeper().remove(uid_, q.sequence, q.message ? q.message->number : 0, bytes_of(q.message));
    keeper().touch(*this);
  }
  drop(why, q.qos);
  if (q.message) note_missed(output_, q.message->view());
  context_->note_drop(*this, q.message.get(), why.reason, q.sent || QueueSweep(*this).doubtful(q));
  mqueue_.erase(index);
  charge();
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
    // One in flight is completed. A taker has its own reasons for an expiry.
    if (!front.sent && !output_->taker && front.message && expired(front.message->view(), now)) {
      drop_queued(0, cause_of_expiry(*front.message));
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
    if (!withheld(context_->outgoing, 0) && fits(context_->outgoing, copy, now)) write(context_->outgoing, copy, now);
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
  // Its commands would be reported as expired, although they have run.
  const bool command = q.message && q.message->command;
  if (((once && q.shared) || command) && !may_send(shared_.attach_turn)) return false;
  uint16_t packet_id = !durable() ? next_packet_id() : q.packet_id ? q.packet_id : packet_id_of(q.sequence);
  if (durable() && find(packet_id) < inflight_.size()) {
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
  // A device that loses power gets commands until its keep-alive ends. They are then in flight, where MQTT applies no
  // expiry, and the device would run them when it returns a week later.
  if (entry.message->lifetime != Lifetime::message && expired(entry.message->view(), now)) {
    const SessionDrop why = cause_of_expiry(*entry.message);
    drop(why, entry.qos);
    context_->note_drop(*this, entry.message.get(), why.reason, copy.dup || QueueSweep(*this).doubtful(entry));
    if (entry.qos == 2 && copy.dup) send_pubrel(entry.packet_id, ReasonCode::success);  // the client may hold the id
  } else if (!withheld(context_->outgoing, entry.qos) && fits(context_->outgoing, copy, now)) {
    entry.sent = true;
    return write(context_->outgoing, copy, now);
  }
  if (entry.sequence != 0) keeper().remove(uid_, entry.sequence, entry.message->number, entry.message->bytes());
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
  context_->book.leave();
  ++shared_.progress;
  if (entry.pubrel_due) --pubrels_due_;
  if (entry.sequence != 0) {
    keeper().remove(uid_, entry.sequence, entry.message ? entry.message->number : 0, bytes_of(entry.message));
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

ReasonCode Session::on_puback(uint16_t packet_id, ReasonCode reason, Instant now) {
  const size_t i = find(packet_id);
  if (i == inflight_.size()) return ReasonCode::success;  // of a connection before: nothing to do
  if (inflight_[i].qos != 1) return ReasonCode::protocol_error;
  note_answer(*context_, *this, inflight_[i], reason);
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
  note_answer(*context_, *this, entry, reason);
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
  context_->book.move_in(1);
  store_only(std::move(entry));
  pump(now);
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
  auto it = find_inbound(inbound_, packet_id, qos);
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
  auto it = find_inbound(inbound_, packet_id, 2);
  if (it == inbound_.end() || it->taking) return ReasonCode::packet_identifier_not_found;
  inbound_.erase(it);
  --awaiting_release_;
  if (durable()) keeper().inbound(uid_, packet_id, false);
  return ReasonCode::success;
}

void Session::end(std::optional<SessionDrop> why) {
  if (why) {
    size_t released = 0;
    for (size_t i = 0; i < inflight_.size(); ++i) released += inflight_[i].released;
    context_->book.leave(released);
    drop(*why, 0, mqueue_qos0_);
    drop(*why, 1, held() - released);
  } else {
    context_->book.move_out(held());
  }
  mqueue_.clear();
  inflight_.clear();
  stored_ = {};
  mqueue_bytes_ = mqueue_qos0_ = flight_bytes_ = resent_ = pubrels_due_ = 0;
  charge();
}

}  // namespace ph::session

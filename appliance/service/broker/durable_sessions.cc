#include "service/broker/durable_sessions.h"

#include <algorithm>

#include "base/coding.h"
#include "base/log.h"
#include "codec/mqtt/properties.h"
#include "codec/mqtt/text.h"

namespace ph::broker {

namespace keys = session::keys;

namespace {
constexpr uint64_t kNumbersAtOnce = 4096;
/// Maximum number of sequences that a session uses without a new record; far below the gap after a crash.
constexpr uint64_t kUnrecordedSequences = 2048;
/// Maximum number of sequences that a session uses while a batch lingers. Its client may have these messages, so this
/// number has to stay far below that gap as well.
constexpr uint64_t kLingeringSequences = 4096;

std::string got_key(const session::Origin& origin, uint64_t uid, const session::SharedKey& shared) {
  std::string out = keys::got(origin);
  put_key(out, uid);
  if (shared) out += *shared;
  return out;
}
}  // namespace

void DurableSessions::put(std::string key, std::string value, bool created) {
  ++changes_;
  end_linger();
  if (created) batch_.created.push_back(static_cast<uint32_t>(batch_.entries.entries().size()));
  batch_.entries.put(std::move(key), std::move(value));
  mark_dirty();
}

void DurableSessions::erase(std::string key) {
  ++changes_;
  end_linger();
  batch_.entries.remove(std::move(key));
  mark_dirty();
}

uint64_t DurableSessions::next() {
  if (numbers_next_ == numbers_end_) {
    numbers_next_ = journal_.take_numbers(kNumbersAtOnce);
    numbers_end_ = numbers_next_ + kNumbersAtOnce;
  }
  return numbers_next_++;
}

// --- changes

void DurableSessions::add(uint64_t uid, uint64_t sequence, const session::MessagePtr& message, uint8_t qos, bool retain,
                          std::span<const uint32_t> subscription_ids, const session::SharedKey& shared) {
  PH_ASSERT(message->number != 0, "a message in a durable session has a number");
  ++added_;
  if (may_linger_ && qos == 1 && !shared && !message->redo && message->origin.stream == 0 && !pending_.full()) {
    ++changes_;
    pending_.add({uid, sequence, message, {subscription_ids.begin(), subscription_ids.end()}, retain});
    return mark_dirty();
  }
  put(keys::of(keys::kEntry, uid, sequence),
      session::encode_entry(qos, retain, false, 0, message->number, subscription_ids,
                            shared ? ByteView(*shared) : ByteView()),
      true);
  refer_to(message);
  note_receiver(uid, *message, shared);
}

void DurableSessions::note_receiver(uint64_t uid, const session::Message& message, const session::SharedKey& shared) {
  if (message.origin.stream != 0 && waits()) put(got_key(message.origin, uid, shared), {});
  if (message.redo) batch_.receivers.push_back({message.number, uid, shared});
}

void DurableSessions::delivered(uint64_t record, const session::Message& message) {
  if (record == 0) return;
  ++changes_;
  mark_dirty();
  batch_.may_wait = true;
  batch_.entries.remove(keys::of(keys::kDelivery, record));
  batch_.references.push_back({message.number, nullptr, message.bytes()});
}

session::MessagePtr DurableSessions::adopt(ByteView encoded, Duration ahead) {
  std::shared_ptr<session::Message> message = session::decode_message(encoded, clock().shifted(ahead));
  if (!message || !mqtt::topic_valid(message->topic) || !mqtt::utf8_valid(message->topic) ||
      !mqtt::forwardable(message->properties))
    return nullptr;
  message->number = next();
  return message;
}

void DurableSessions::record(uint64_t uid, uint16_t packet_id, const session::MessagePtr& message) {
  put(keys::inbound(uid, packet_id), session::encode_number(message->number));
  refer_to(message);
}

port::WriteBatch DurableSessions::recording(uint64_t uid, uint16_t packet_id, const session::Message& message) {
  ++tapping_[uid].messages;
  port::WriteBatch out;
  out.put(keys::inbound(uid, packet_id), session::encode_number(message.number));
  out.put(keys::of(keys::kMessage, message.number), session::encode(message, clock()));
  return out;
}

void DurableSessions::tapped(uint64_t uid) {
  const auto open = tapping_.find(uid);
  if (open == tapping_.end() || --open->second.messages > 0) return;
  if (open->second.session_ended) ended(uid);
  tapping_.erase(open);
}

void DurableSessions::routed(uint64_t uid, uint16_t packet_id, uint64_t number) {
  inbound(uid, packet_id, true);
  batch_.references.push_back({number, nullptr});
  batch_.routed.push_back(number);
}

void DurableSessions::put_off(const session::MessagePtr& message, const session::DelayedRecord& record) {
  put(keys::of(keys::kDelayed, message->number), session::encode(record, clock()));
  refer_to(message);
}

port::WriteBatch DurableSessions::tapping(uint64_t number, const session::DelayedRecord& record) const {
  port::WriteBatch out;
  out.put(keys::of(keys::kDelayed, number), session::encode(record, clock()));
  return out;
}

void DurableSessions::delayed_done(uint64_t number, bool redo) {
  erase(keys::of(keys::kDelayed, number));
  batch_.references.push_back({number, nullptr});
  if (redo) batch_.routed.push_back(number);
}

bool DurableSessions::got(const session::Origin& origin, uint64_t uid, const session::SharedKey& shared) {
  if (uid != 0) {
    const auto value = journal_.store().get(got_key(origin, uid, shared));
    return value && *value;
  }
  bool found = false;
  const std::string prefix = keys::got(origin);
  const auto scanned = journal_.store().scan(prefix, [&](ByteView key, ByteView) {
    found = key.size() > prefix.size() + 8 && key.substr(prefix.size() + 8) == *shared;
    return !found;
  });
  if (!scanned) journal_.count_damaged();
  return found;
}

void DurableSessions::change(uint64_t uid, const session::KeptEntry& entry, uint64_t number) {
  const uint64_t names = entry.message ? entry.message->number : 0;
  put(keys::of(keys::kEntry, uid, entry.sequence),
      session::encode_entry(entry.qos, entry.retain, entry.released, entry.packet_id, names, entry.subscription_ids,
                            entry.shared ? ByteView(*entry.shared) : ByteView()));
  if (names == 0 && number != 0) batch_.references.push_back({number, nullptr});
}

void DurableSessions::remove(uint64_t uid, uint64_t sequence, uint64_t number, size_t bytes) {
  ++changes_;
  mark_dirty();
  if (pending_.cancel(uid, sequence)) return;
  batch_.entries.remove(keys::of(keys::kEntry, uid, sequence));
  if (number != 0) batch_.references.push_back({number, nullptr, bytes});
}

void DurableSessions::inbound(uint64_t uid, uint16_t packet_id, bool awaits) {
  if (awaits)
    put(keys::inbound(uid, packet_id), session::encode_number(0));
  else
    erase(keys::inbound(uid, packet_id));
}

void DurableSessions::touch(session::Session& session) {
  session.marks.empty_at = 0;
  touch_queue(session);
}

void DurableSessions::touch_queue(session::Session& session) {
  if (!session.durable()) return;         // a clean session has no record
  if (!session.attached()) end_linger();  // no acknowledgement can come
  if (std::exchange(session.marks.touched, true)) {
    if (session.next_sequence() - session.marks.touched_at >= kLingeringSequences) end_linger();
    return;
  }
  session.marks.touched_at = session.next_sequence();
  ++changes_;
  touched_.push_back(&session);
  mark_dirty();
}

void DurableSessions::subscribed(uint64_t uid, const std::string& filter, const session::Subscription& subscription) {
  put(keys::of(keys::kSubscription, uid, filter), session::encode(subscription));
}

void DurableSessions::unsubscribed(uint64_t uid, const std::string& filter) {
  erase(keys::of(keys::kSubscription, uid, filter));
}

void DurableSessions::will(uint64_t uid, const std::optional<session::SessionWill>& will) {
  if (will)
    put(keys::of(keys::kWill, uid), session::encode(*will, clock()));
  else
    erase(keys::of(keys::kWill, uid));
}

void DurableSessions::retained(const std::string& topic, uint64_t version, const session::MessagePtr& message) {
  std::string key(keys::kRetained);
  key += topic;
  if (message)
    put(std::move(key), session::encode_retained(version, *message, clock()));
  else
    erase(std::move(key));
}

void DurableSessions::leave(session::Session& session) {
  if (session.marks.touched) put(keys::of(keys::kSession, session.uid()), session::encode(session.record(), clock()));
  forget(session);
}

void DurableSessions::forget(session::Session& session) {
  session.marks.empty_at = 0;
  if (std::exchange(session.marks.touched, false)) std::erase(touched_, &session);
  if (std::exchange(session.marks.waking, false))
    std::erase_if(waking_, [&](const auto& w) { return w.second == &session; });
}

void DurableSessions::ending(const session::Session& session) {
  erase(keys::of(keys::kSession, session.uid()));
  put(keys::of(keys::kEnding, session.uid()), session::encode(session.record(), clock()));
}

void DurableSessions::ended(uint64_t uid) {
  erase(keys::of(keys::kEnding, uid));
  put(keys::of(keys::kErasing, uid), {});
  batch_.ended.push_back(uid);
  if (const auto open = tapping_.find(uid); open != tapping_.end()) open->second.session_ended = true;
}

// --- turns

/// Moves the pending entries into the batch, before any record that may depend on them.
void DurableSessions::end_linger() {
  if (!std::exchange(may_linger_, false)) return;
  for (const PendingEntries::Entry& e : pending_.all()) {
    if (!e.message) continue;
    batch_.created.push_back(static_cast<uint32_t>(batch_.entries.entries().size()));
    batch_.entries.put(keys::of(keys::kEntry, e.uid, e.sequence),
                       session::encode_entry(1, e.retain, false, 0, e.message->number, e.subscription_ids, {}));
    refer_to(e.message);
  }
  pending_.clear();
  if (linger_timer_) linger_timer_->cancel();
}

bool DurableSessions::linger(Duration timeout) {
  if (pending_.all().empty() || urgent_ || (!waiting_.empty() && waiting_.back().first == turn_)) return false;
  const Instant now = loop_.now();
  const bool awaited = waits() || batch_.may_wait;  // another node may wait for the hub's deliveries
  const auto until =
      awaited ? pending_.linger(now, timeout, !durable(turn_ - 1)) : pending_.linger_lazily(now, timeout);
  if (!until) return false;
  if (!linger_timer_) linger_timer_ = loop_.make_timer();
  if (*until < linger_until_ || !linger_timer_->pending()) {  // if the timer expires early, this function runs again
    linger_until_ = *until;
    linger_timer_->start(*until - now, [this] { mark_dirty(); });
  }
  scheduled_ = false;
  return true;
}

/// Adds the record to the batch, unless the client has acknowledged all messages and the last record is recent.
void DurableSessions::write_record(session::Session& session) {
  auto& marks = session.marks;
  marks.touched = false;
  const bool empty = session.queued() == 0 && session.in_flight() == 0;
  if (empty && marks.empty_at != 0 && session.next_sequence() - marks.empty_at < kUnrecordedSequences) return;
  marks.empty_at = empty ? session.next_sequence() : 0;
  batch_.entries.put(keys::of(keys::kSession, session.uid()), session::encode(session.record(), clock()));
}

void DurableSessions::flush(uint64_t awaited) {
  if (!dirty_) return;
  end_linger();
  for (session::Session* s : std::exchange(touched_, {})) write_record(*s);
  dirty_ = scheduled_ = false;
  may_linger_ = true;
  batch_.worker = worker_;
  const bool has_tasks = urgent_ || (!waiting_.empty() && waiting_.back().first == turn_);
  const bool caught_up = durable(turn_ - 1);
  batch_.may_wait = awaited != 0 || (batch_.may_wait && !has_tasks);
  batch_.awaited = awaited;
  batch_.turn = turn_++;
  batch_.may_share = shares_syncs && waits() && !urgent_;
  batch_.urgent = std::exchange(urgent_, false);
  journal_.submit(std::exchange(batch_, {}), caught_up);
}

void DurableSessions::wake(session::Session& session) {
  if (std::exchange(session.marks.waking, true)) return;
  waking_.emplace_back(turn_, &session);
  urgent_ = true;
  mark_dirty();
}

void DurableSessions::after(uint64_t turn, port::Task then, bool spaced) {
  if (may_send(turn)) return then();
  if (!waiting_.empty()) turn = std::max(turn, waiting_.back().first);  // not before those that wait already
  waiting_.emplace_back(turn, std::move(then));
  if (shares_syncs) spaced ? hurry_.begin_spaced() : hurry_.begin();
  if (turn == turn_) mark_dirty();
}

void DurableSessions::once_durable(uint64_t turn, port::Task then) {
  if (durable(turn)) return then();
  if (!waiting_.empty()) turn = std::max(turn, waiting_.back().first);
  waiting_.emplace_back(turn, std::move(then));
  urgent_ = true;
  mark_dirty();
}

void DurableSessions::on_durable(uint64_t turn) {
  durable_ = turn;
  // These tasks may end sessions and add further tasks.
  for (size_t left = waking_.size(); left > 0 && !waking_.empty() && waking_.front().first <= turn; --left) {
    session::Session* s = waking_.front().second;
    waking_.pop_front();
    s->marks.waking = false;
    s->pump(loop_.now());
  }
  while (!waiting_.empty() && waiting_.front().first <= turn) {
    port::Task then = std::move(waiting_.front().second);
    waiting_.pop_front();
    then();
  }
  if (waiting_.empty()) hurry_.end();
}

// --- reading

namespace {

/// Reads about `bytes_max` of the entries' messages in one scan, if they lie close together. Lookups would take longer,
/// and make LevelDB compact each table that they pass. The caller looks the others up, and thereby notices any error.
std::map<uint64_t, std::string> read_adjacent(port::KeyedStore& store, const std::vector<session::EntryRecord>& entries,
                                              size_t bytes_max) {
  constexpr size_t kEntriesMin = 16, kNumbersPerEntryMax = 8;
  std::map<uint64_t, std::string> out;
  if (entries.size() < kEntriesMin) return out;
  const uint64_t first = entries.front().number, last = entries.back().number;
  if (last < first || last - first > kNumbersPerEntryMax * entries.size()) return out;
  size_t bytes = 0;
  (void)store.scan_from(keys::kMessage, keys::of(keys::kMessage, first), [&](ByteView key, ByteView value) {
    const uint64_t number = keys::number_in(key, keys::kMessage).value_or(UINT64_MAX);
    bytes += out.emplace_hint(out.end(), number, value)->second.size();
    return number < last && bytes <= bytes_max;
  });
  return out;
}

}  // namespace

session::KeptPage DurableSessions::load(uint64_t uid, uint64_t from, size_t messages_max, size_t bytes_max,
                                        std::span<const uint64_t> omitted) {
  session::KeptPage page;
  page.next = from;
  page.end = true;
  std::vector<session::EntryRecord> records;
  const auto read = [&](ByteView key, ByteView value) {
    const auto sequence = keys::second_in(key, keys::kEntry);
    auto record = session::decode_entry(value);
    if (sequence) page.next = *sequence + 1;
    if (!sequence || !record) {
      journal_.count_damaged();
      erase(std::string(key));
      return true;
    }
    if (std::ranges::binary_search(omitted, *sequence)) return true;
    record->sequence = *sequence;
    records.push_back(std::move(*record));
    // A look at the next key may have to pass all deleted entries of the next sessions.
    page.end = records.size() < messages_max;
    return page.end;
  };
  const auto scanned = journal_.store().scan_from(keys::of(keys::kEntry, uid), keys::of(keys::kEntry, uid, from), read);
  if (!scanned) {
    journal_.count_damaged();
    page.failed = scanned.error().code != ErrorCode("store.damaged");
    log_error("session_page_unreadable", {{"error", scanned.error().to_string()}});
  }
  auto adjacent = read_adjacent(journal_.store(), records, bytes_max);
  size_t bytes = 0;
  for (session::EntryRecord& r : records) {
    if (bytes > bytes_max) {
      page.next = r.sequence;
      page.end = false;
      break;
    }
    session::KeptEntry e{r.sequence,  nullptr, std::move(r.subscription_ids), r.qos, r.retain, r.released,
                         r.packet_id, nullptr};
    if (!r.shared.empty()) e.shared = std::make_shared<const std::string>(std::move(r.shared));
    if (!r.released) {
      const auto known = adjacent.extract(r.number);
      auto value =
          known ? std::optional(std::move(known.mapped())) : journal_.store().get(keys::of(keys::kMessage, r.number));
      if (!value) {  // the disk fails: the entry stays, and the next start finds it
        page.failed |= value.error().code != ErrorCode("store.damaged");
        journal_.count_damaged();
        continue;
      }
      auto message = value && *value ? session::decode_message(**value, clock()) : nullptr;
      if (!message) {  // an entry without its message is nothing
        journal_.count_damaged();
        remove(uid, r.sequence, r.number);
        continue;
      }
      message->number = r.number;
      bytes += message->bytes();
      e.message = std::move(message);
    }
    page.entries.push_back(std::move(e));
  }
  return page;
}

}  // namespace ph::broker

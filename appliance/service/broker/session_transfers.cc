#include "service/broker/session_transfers.h"

#include "codec/mqtt/text.h"

namespace ph::broker {
namespace {

constexpr size_t kMovedInflightMax = size_t{768} << 20;  // the messages in flight are part of one packet
constexpr Duration kExportRetry = 5ms;
constexpr Duration kExportTimeout = 3s;               // longer than an acknowledgement waits for other nodes
constexpr size_t kUnsentBytesMax = size_t{16} << 20;  // of QoS 1 messages inside a MovedSession
// The front of a queue leaves in one batch with its session. The hub reads the rest while it sends it.
constexpr size_t kFrontMessages = 2048;
constexpr size_t kFrontBytes = size_t{8} << 20;
constexpr size_t kFrontPageMessages = 256;
constexpr size_t kShortQueueBytes = size_t{16} << 10;  // a longer queue stays behind as a backlog

/// Returns how many entries of a queue have to keep their packet ids. After a crash, the client can have QoS 2 messages
/// that the stored session counts as unsent. At most one window of completed ones is still stored before them.
size_t entries_with_ids(const std::vector<session::KeptEntry>& entries, size_t maybe_sent, size_t window) {
  size_t count = maybe_sent;
  for (size_t i = 0, qos2 = 0; i < entries.size(); ++i)
    if (entries[i].released || (entries[i].qos == 2 && ++qos2 <= 2 * window)) count = std::max(count, i + 1);
  return count;
}

/// Leaves the entries from `first` on in the store, unless they are the whole rest of the queue and small.
void leave_backlog(session::KeptPage& front, size_t first) {
  if (first >= front.entries.size()) return;
  size_t bytes = 0;
  for (size_t i = first; i < front.entries.size(); ++i) bytes += session::bytes_of(front.entries[i].message);
  if (front.end && bytes <= kShortQueueBytes) return;
  front.next = front.entries[first].sequence;
  front.end = false;
  front.entries.resize(first);
}

}  // namespace

// --- to another node

void SessionTransfers::on(const ExportSession& m) {
  Client* client = context_.find_client(m.key);
  const bool only_will = client && client->only_will();
  if (client && (m.superseded || (only_will && m.ends))) wills_.discard(*client);
  if (!only_will) client = sessions_.take_over(m.key, m.successor);
  if (client && m.ends)
    sessions_.end(*client);
  else if (client)
    sessions_.hold(*client);  // its next node decides about will and expiry
  export_when_idle(m, context_.loop.now() + kExportTimeout);
}

/// Waits for the results of the client's own messages, so that its next ones, from another node, come after them. A
/// session never moves without the result of a QoS 2 message, because the client could then publish it twice.
void SessionTransfers::export_when_idle(const ExportSession& m, Instant deadline) {
  const std::string& key = m.key;
  const Client* const client = context_.find_client(key);
  if (!client) return unlock(key);
  const bool late = context_.loop.now() >= deadline;
  if (!client->offer && !client->backlog().returning() && !client->session->is_taking(late ? 2 : 1)) {
    return context_.durable->once_durable(context_.durable->turn(), [this, m] {
      Client* const stored = context_.find_client(m.key);
      stored ? export_now(*stored, m) : unlock(m.key);
    });
  }
  if (late) return unlock(key);
  busy_.try_emplace(key, m, deadline);
  if (timer_->pending()) return;
  timer_->start(kExportRetry, [this] {
    for (const auto& [name, waiting] : std::exchange(busy_, {})) export_when_idle(waiting.first, waiting.second);
  });
}

/// Reads the entries that leave together with their session. They include those that keep their packet ids.
/// `only_sent`: no entry after the first `maybe_sent` ones needs its id.
session::KeptPage SessionTransfers::load_front(uint64_t uid, size_t maybe_sent, bool only_sent) {
  session::KeptPage front;
  const size_t bytes_max = only_sent ? kShortQueueBytes : kFrontBytes;
  size_t needed = maybe_sent, bytes = 0;
  while (!front.end &&
         (front.entries.size() < needed || (front.entries.size() < kFrontMessages && bytes < bytes_max))) {
    session::KeptPage page = context_.durable->load(uid, front.next, kFrontPageMessages, bytes_max, {});
    front.next = page.next;
    front.end = page.end || page.failed;
    for (session::KeptEntry& e : page.entries) {
      if (e.qos == 2 && !only_sent) needed = maybe_sent + 2 * context_.sessions.limits.inflight_max;
      bytes += session::bytes_of(e.message);
      front.entries.push_back(std::move(e));
    }
  }
  return front;
}

void SessionTransfers::export_now(Client& client, const ExportSession& m) {
  DurableSessions& durable = *context_.durable;
  session::Session& session = *client.session;
  const std::string key = session.key();
  if (context_.hub->full() || durable.behind()) return unlock(key);  // limits the memory of concurrent moves
  if (client.backlog().returning()) return unlock(key);
  const uint64_t damaged = durable.damaged();
  const session::SessionRecord record = session.record();
  session::KeptPage queue = load_front(client.uid, record.maybe_sent, m.knows_sent);
  if (durable.damaged() != damaged) return unlock(key);  // the disk may have the missing entries at the next attempt
  const size_t window = m.knows_sent ? 0 : context_.sessions.limits.inflight_max;
  const size_t with_ids = entries_with_ids(queue.entries, record.maybe_sent, window);
  leave_backlog(queue, with_ids);

  const session::Clock clock = durable.clock();
  SessionExported out{client.uid, std::make_unique<peer::MovedSession>(), session.resident_entries()};
  out.rest_end = session.next_sequence();
  out.rest_begin = queue.end ? out.rest_end : queue.next;
  peer::MovedSession& moved = *out.session;
  moved.record = session::encode(record, clock);
  if (session.will()) moved.will = session::encode(*session.will(), clock);
  moved.awaiting_release = session.received_ids();
  moved.spared_ms = static_cast<uint64_t>(session.spared(clock.now) / 1ms);
  for (const auto& [filter, s] : session.subscriptions()) moved.subscriptions.push_back({filter, session::encode(s)});
  size_t bytes = 0;
  for (size_t i = 0, unsent_bytes = 0; i < queue.entries.size(); ++i) {
    session::KeptEntry& e = queue.entries[i];
    if (i >= record.maybe_sent && e.qos == 1) unsent_bytes += session::bytes_of(e.message);
    if (i >= with_ids || (e.qos == 1 && unsent_bytes > kUnsentBytesMax)) {
      out.mqueue.push_back(std::move(e));
      continue;
    }
    bytes += session::bytes_of(e.message);
    if (bytes > kMovedInflightMax) return unlock(key);
    const ByteView group = e.shared ? ByteView(*e.shared) : ByteView();
    moved.inflight.push_back(
        {e.sequence, session::encode_entry(e.qos, e.retain, e.released, e.packet_id, 0, e.subscription_ids, group),
         e.message ? session::encode(*e.message, clock) : std::string()});
  }
  context_.sessions.book.move_out(session.held());
  sessions_.extract(client, kNoWorker);
  context_.mail.send_or_handle(context_.mail.home_of(key), SessionEnded{key});
  for (const session::KeptEntry& e : out.mqueue) bytes += session::bytes_of(e.message);
  context_.hub->send(std::move(out), bytes);
}

void SessionTransfers::unlock(const std::string& key) {
  Client* const client = context_.find_client(key);
  if (client && !client->connection) sessions_.schedule(*client);
  context_.hub->send(UnlockSession{key});
}

// --- from another node

void SessionTransfers::on(ImportSession& m) {
  DurableSessions& durable = *context_.durable;
  const peer::MovedSession& moved = *m.session;
  const std::string key = moved.row.key;
  Client* client = context_.find_client(key);
  const uint32_t home = context_.mail.home_of(key);
  if (!client && home != context_.index) return context_.mail.send(home, std::move(m));

  const std::vector<session::KeptEntry> inflight = inflight_of(moved);
  const Duration spared = 1ms * std::min<uint64_t>(moved.spared_ms, session::Session::kSpareTime / 1ms);
  if (client) client->session->spare(context_.loop.now(), spared);             // before the merge
  const auto record = session::decode_session(moved.record, durable.clock());  // the hub has checked it
  if (client)
    merge(*client, record->maybe_sent, inflight);
  else
    client = &install(moved, *record, inflight);
  client->session->spare(context_.loop.now(), spared);
  for (const peer::MovedSubscription& s : moved.subscriptions) {
    const auto options = session::decode_subscription(s.record);
    if (!options || !mqtt::filter_valid(s.filter) || client->session->subscriptions().contains(s.filter)) continue;
    subscriptions_.restore(*client, s.filter, *options);
    if (client->durable) durable.subscribed(client->uid, s.filter, *options);
  }
  SubscribeHandler::charge_filters(*client);
  if (client->connection && client->connection->access) subscriptions_.apply_rules(*client);
  durable.erase(std::move(m.record_key));
  durable.once_durable(durable.turn(), [this, key] { unlock(key); });  // the session reads its queue from the store
}

/// Decodes the messages in flight. Counts and omits damaged ones.
std::vector<session::KeptEntry> SessionTransfers::inflight_of(const peer::MovedSession& moved) {
  std::vector<session::KeptEntry> out;
  for (const peer::MovedEntry& e : moved.inflight) {
    auto r = session::decode_entry(e.record);
    session::MessagePtr message = context_.durable->adopt(e.message, {});
    if (!r || r->qos == 0 || e.sequence == 0 || r->released == (message != nullptr)) {
      context_.turn_away(DropReason::session_move_damaged, {session::client_id_in(moved.row.key)});
      continue;
    }
    if (message) message = moved_->share(message);
    out.push_back({e.sequence, std::move(message), std::move(r->subscription_ids), r->qos, r->retain, r->released,
                   r->packet_id, r->shared.empty() ? nullptr : std::make_shared<const std::string>(r->shared)});
  }
  return out;
}

/// Adds the session as a restart would find it. The entries keep their sequences, and therefore their packet ids.
Client& SessionTransfers::install(const peer::MovedSession& moved, session::SessionRecord record,
                                  const std::vector<session::KeptEntry>& inflight) {
  DurableSessions& durable = *context_.durable;
  record.queued = inflight.size();
  record.queued_bytes = 0;
  for (size_t i = record.maybe_sent; i < inflight.size(); ++i)
    record.queued_bytes += session::bytes_of(inflight[i].message);
  Client& client = *claims_.restore(sessions_.new_uid(), record);
  context_.sessions.book.open(-static_cast<int64_t>(record.queued));  // they are not from this disk
  context_.sessions.book.move_in(record.queued);
  durable.touch(*client.session);
  for (const session::KeptEntry& e : inflight) {
    if (e.message) durable.refer_to(e.message);
    durable.change(client.uid, e, 0);
  }
  for (const uint16_t packet_id : moved.awaiting_release) {
    client.session->received(packet_id);
    durable.inbound(client.uid, packet_id, true);
  }
  if (auto will = session::decode_will(moved.will, durable.clock())) {
    wills_.restore(client, std::move(*will), false);
    wills_.changed(client);
  }
  return client;
}

/// Queues the unacknowledged messages of an older session as new ones. Releases their packet ids first: if the client
/// still has one, it would discard the next QoS 2 message with this id.
void SessionTransfers::merge(Client& client, size_t maybe_sent, const std::vector<session::KeptEntry>& inflight) {
  for (size_t i = 0; client.durable && i < std::min(maybe_sent, inflight.size()); ++i)
    if (inflight[i].qos == 2) client.session->release_foreign(inflight[i], context_.loop.now());
  session::Outgoing outgoing;
  const uint64_t first_sequence = client.session->next_sequence();
  for (size_t i = 0; i < inflight.size(); ++i) {
    const session::KeptEntry& e = inflight[i];
    if (e.released) continue;
    outgoing.reset(e.message);
    // A new entry counts as unsent, so its group would give it to a second member [MQTT-4.8.2-5].
    const session::SharedKey group = e.qos == 2 && i < maybe_sent ? nullptr : e.shared;
    client.session->deliver(outgoing, {e.qos, e.retain, false, 0, e.subscription_ids, &group}, context_.loop.now());
  }
  if (maybe_sent > 0) client.backlog().note_merged(first_sequence);
}

}  // namespace ph::broker

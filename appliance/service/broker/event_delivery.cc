#include "service/broker/event_delivery.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "base/log.h"
#include "core/session/gateway_session.h"
#include "service/broker/client_connection.h"
#include "service/broker/connections.h"
#include "service/broker/gateway_client.h"

namespace ph::broker {
namespace {

constexpr Duration kCrowdedLagMax = 10s;
constexpr Duration kCrowdedSlowLagMax = 1s;  // of a client that takes less than kSlowBytes between two checks
constexpr size_t kSlowBytes = 64 * 1024;
constexpr Duration kSentKeptMemory = 60s;  // far longer than a message is in a mailbox

}  // namespace

bool EventDelivery::delivered_before(const session::Message& message, uint64_t uid,
                                     const session::SharedKey& group) const {
  return message.origin.again && context_.durable && context_.durable->got(message.origin, uid, group);
}

/// An event also waits behind a queue when half of the broker's disk space is in use, because its source keeps it. A
/// message of another node would stop that node's messages for all other clients.
bool EventDelivery::must_wait(const Client& client, const PublishCompletionPtr& completion, uint8_t qos) {
  if (!completion->paced() && client.durable) return false;
  const bool event = !context_.hub || completion != context_.hub->paced;
  const session::DiskPool& disk = context_.budgets.disk();
  if (event && client.session->queued() > 0 && disk.used() > disk.free()) return true;
  return client.session->over_half_full() && !(event && completion->paced() && is_left_behind(client, qos));
}

/// A host application that reads the backlog of an outage as fast as it can keeps its messages with QoS 0.
bool EventDelivery::is_left_behind(const Client& client, uint8_t qos) {
  if (!client.connection) return false;
  const auto [entry, fresh] = crowded_.try_emplace(client.session->key());
  Crowded& crowded = entry->second;
  if (fresh) crowded = {context_.loop.now(), client.connection->bytes_acked()};
  crowded.calm = false;
  const session::SessionLimits& limits = context_.options.session;
  return qos == 0 ? crowded.slow
                  : crowded.lasting && context_.durable && !limits.mqueue_messages_max && !limits.mqueue_bytes_max;
}

void EventDelivery::check_crowded(Instant now) {
  for (auto entry = crowded_.begin(); entry != crowded_.end();) {
    Crowded& crowded = entry->second;
    Client* const client = context_.find_client(entry->first);
    const bool connected = client && client->connection;
    const bool calm = connected && !client->session->over_half_full();
    if (!connected || (std::exchange(crowded.calm, calm) && calm)) {
      entry = crowded_.erase(entry);
      continue;
    }
    ++entry;
    if (now - crowded.since < kCrowdedMax) continue;
    const uint64_t acked = client->connection->bytes_acked();
    crowded = {now, acked, true, acked - crowded.acked < kSlowBytes * (kCrowdedMax / Connections::kTick), calm};
    unpark(*client);
  }
}

void EventDelivery::deliver(Client& client, session::Outgoing& message, const session::Copy& copy,
                            const PublishCompletionPtr& completion, uint64_t record) {
  if (session::is_echo(message.share()->origin.gateway,
                       {client.session->client_id(), client.session->owner().mountpoint})) {
    if (message.share()->stamp && client.connection)
      if (auto* const gateway = dynamic_cast<GatewayClient*>(client.connection->taker))
        gateway->note_echo(*message.share());
    return;
  }
  // The session refuses this message. If it waited for room there first, a slow gateway would delay the responses of
  // all others.
  if (message.ungranted() && session::is_gateway_session(client.session->owner()))
    return enqueue(client, message, copy, record);
  if (delivered_before(*message.share(), client.uid, copy.shared ? *copy.shared : nullptr)) return;
  if (was_sent_kept(client, *message.share())) return context_.durable->delivered(record, *message.share());
  const Instant now = context_.loop.now();
  const bool subscribing = client.parked && client.parked->subscribing > 0;
  if (!completion->paced() && client.durable && !subscribing) return enqueue(client, message, copy, record);
  const bool crowded =
      client.session->attached() && must_wait(client, completion, std::min(copy.qos, message.view().qos));
  if (!crowded) client.stalled = false;
  if (!client.parked && (!crowded || client.stalled)) return enqueue(client, message, copy, record);
  const bool command = !completion->paced() && !client.durable;
  const PublishCompletionPtr& held = command ? unawaited_ : completion;
  held->hold();
  const session::Message& shared = *message.share();
  const bool first = std::exchange(last_parked_, shared.number) != shared.number;  // its receivers share the payload
  const size_t weight = sizeof(ParkedMessage) + (first ? sizeof(shared) + shared.bytes() : 0);
  parked_of(client).messages.push_back({message.share(),
                                        copy.qos,
                                        copy.retain,
                                        {copy.subscription_ids.begin(), copy.subscription_ids.end()},
                                        copy.shared ? *copy.shared : nullptr,
                                        held,
                                        record,
                                        now,
                                        weight,
                                        command});
  if (context_.hub) context_.hub->state.parked_bytes += weight;
  if (!command) return;
  command_bytes_ += weight;
  if (command_bytes_ > kCommandBytesMax) stall(client);
}

ParkedMessages& EventDelivery::parked_of(Client& client) {
  if (!client.parked) {
    client.parked = std::make_unique<ParkedMessages>();
    client.parked->moved = context_.loop.now();
    client.parked->acked = client.connection->bytes_acked();
    clients_.insert(&client);
  }
  return *client.parked;
}

void EventDelivery::enqueue(Client& client, session::Outgoing& message, const session::Copy& copy, uint64_t record) {
  client.session->deliver(message, copy, context_.loop.now(), true);
  if (record != 0) context_.durable->delivered(record, *message.share());
}

void EventDelivery::unpark(Client& client, bool all) {
  if (!client.parked || (!all && client.parked->subscribing > 0)) return;
  const Instant now = context_.loop.now();
  auto& messages = client.parked->messages;
  const auto drop = [&](session::SessionDrop why, uint8_t qos, uint64_t record) {
    context_.turn_away(why, {client.session->client_id(), 1, qos > 0 && outgoing_.view().qos > 0});
    context_.sessions.note_drop(*client.session, outgoing_.command(), why.reason);
    if (record != 0) context_.durable->delivered(record, *outgoing_.share());
  };
  const auto waits = [&](const ParkedMessage& m) {
    return !all && must_wait(client, m.completion, std::min(m.qos, m.message->qos));
  };
  while (!messages.empty() && !waits(messages.front())) {
    ParkedMessage m = std::move(messages.front());
    messages.pop_front();
    client.parked->moved = now;
    session::Copy copy;
    copy.qos = m.qos;
    copy.retain = m.retain;
    copy.subscription_ids = m.subscription_ids;
    copy.shared = &m.shared;
    if (context_.hub) context_.hub->state.parked_bytes -= m.weight;
    if (m.command) command_bytes_ -= m.weight;
    client.parked->taken += sizeof(m) + m.message->bytes();
    outgoing_.reset(std::move(m.message));
    const bool unawaited = m.completion == unawaited_;
    // These may be far more than the queue holds, and the end of a clean session is no reason for its alarm.
    if (unawaited && !client.connection && client.session->expiry() == 0)
      drop(DropReason::session_ended, copy.qos, m.record);
    else if (unawaited && session::expired(outgoing_.view(), now))  // an empty queue would send it without a check
      drop(session::cause_of_expiry(*outgoing_.share()), copy.qos, m.record);
    else
      enqueue(client, outgoing_, copy, m.record);
    if (client.connection && outgoing_.share()->stamp) repeat_local_value(client, copy);
    context_.when_stored(client, [completion = std::move(m.completion)] { completion->release(); });
  }
  if (!messages.empty()) return;
  client.parked.reset();
  clients_.erase(&client);
}

/// The messages of local clients are not parked. One of them may have replaced the value in outgoing_ while that has
/// waited, so the subscriber gets the new value once more.
void EventDelivery::repeat_local_value(Client& client, const session::Copy& copy) {
  const session::MessagePtr parked = outgoing_.share();
  const session::MessagePtr present = indexes_.retained.find_state(parked->topic);
  if (!present || session::is_own(*parked) || !session::is_own(*present) || present->stamp <= parked->stamp) return;
  if (!parked->retain || session::expired(present->view(), context_.loop.now())) return;
  auto again = std::make_shared<session::Message>(*present);
  again->offered = true;
  if (context_.durable) again->number = context_.durable->next();
  outgoing_.reset(std::move(again));
  enqueue(client, outgoing_, copy, 0);
}

void EventDelivery::check(Instant now) {
  if (!sent_kept_.empty() && now >= sent_kept_until_) sent_kept_.clear();
  check_crowded(now);
  std::vector<Client*> stalled;
  for (Client* client : clients_) {
    ParkedMessages& parked = *client->parked;
    if (parked.messages.empty()) continue;  // it only waits for SUBACK
    const uint64_t acked = client->connection->bytes_acked();
    if (acked != parked.acked) parked.moved = now;
    parked.acked = acked;
    const Duration lag_max = std::exchange(parked.taken, 0) < kSlowBytes ? kCrowdedSlowLagMax : kCrowdedLagMax;
    const bool obstructs =
        context_.hub && context_.hub->state.crowded() && now - parked.messages.front().since >= lag_max;
    if (obstructs || now - parked.moved >= context_.options.stall_timeout) stalled.push_back(client);
  }
  for (Client* client : stalled) stall(*client);
}

void EventDelivery::stall(Client& client) {
  log_warn("subscriber_stalled", {{"client_id", client.session->client_id()}});
  client.stalled = true;
  unpark(client, true);
}

// --- messages that were kept after the start

bool EventDelivery::expect_kept(Client& client) {
  if (!indexes_.backlog.active()) return false;
  ++parked_of(client).subscribing;
  return true;
}

bool EventDelivery::was_sent_kept(const Client& client, const session::Message& message) const {
  if (sent_kept_.empty() || !message.from_link) return false;
  const auto sent = sent_kept_.find(client.uid);
  return sent != sent_kept_.end() && std::ranges::binary_search(sent->second, message.number);
}

/// Returns the kept messages that the client lacks, in their order, and each once.
std::deque<ParkedMessage> EventDelivery::claim_kept(Client& client, const std::vector<std::string>& filters) {
  session::Session& session = *client.session;
  const Instant now = context_.loop.now();
  std::map<uint64_t, ParkedMessage> claimed;  // by number
  for (const std::string& filter : filters) {
    const auto found = session.subscriptions().find(filter);
    if (found == session.subscriptions().end()) continue;
    const session::Subscription& subscription = found->second;
    const std::string name = subscription_name(session.owner(), session.client_id(), filter);
    for (const session::MessagePtr& message : indexes_.backlog.claim(name, now)) {
      if (was_sent_kept(client, *message)) continue;
      ParkedMessage& m = claimed[message->number];
      m.message = session::without_records(message);
      m.qos = std::max(m.qos, subscription.qos);
      m.retain = m.retain || (subscription.retain_as_published && message->retain);
      if (subscription.id) m.subscription_ids.push_back(subscription.id);
      m.shared = subscription.shared;
      m.completion = unawaited_;
      m.since = now;
    }
  }
  indexes_.wake_writer();
  for (const ParkedMessage& live : parked_of(client).messages) claimed.erase(live.message->number);
  std::deque<ParkedMessage> out;
  if (claimed.empty()) return out;
  std::vector<uint64_t>& sent = sent_kept_[client.uid];
  for (auto& [number, m] : claimed) {
    sent.push_back(number);
    unawaited_->hold();
    out.push_back(std::move(m));
  }
  std::ranges::sort(sent);
  sent_kept_until_ = now + kSentKeptMemory;
  append_deletions(out);
  return out;
}

/// A kept message may have been deleted since. The new subscription brings present values, but no deletions, so the
/// subscriber would keep showing it.
void EventDelivery::append_deletions(std::deque<ParkedMessage>& kept) {
  std::map<ByteView, size_t> last;  // by topic
  for (size_t i = 0; i < kept.size(); ++i)
    if (kept[i].message->stamp) last[kept[i].message->topic] = i;
  for (const auto& [topic, i] : last) {
    const session::MessagePtr present = indexes_.retained.find_state(topic);
    if (!present || !present->payload.empty() || kept[i].message->payload.empty()) continue;
    auto deletion = std::make_shared<session::Message>(*present);
    deletion->offered = true;
    deletion->qos = kept[i].message->qos;
    deletion->number = context_.durable->next();
    unawaited_->hold();
    kept.emplace_back(ParkedMessage(kept[i])).message = std::move(deletion);
  }
}

void EventDelivery::send_kept(Client& client, const std::vector<std::string>& filters) {
  std::deque<ParkedMessage> kept = claim_kept(client, filters);
  ParkedMessages& parked = parked_of(client);
  if (parked.subscribing > 0) --parked.subscribing;
  // One worker has numbered all messages of the event plane, so their numbers give their order.
  for (ParkedMessage& other : std::exchange(parked.messages, {})) {
    for (; !kept.empty() && kept.front().message->number < other.message->number; kept.pop_front())
      parked.messages.push_back(std::move(kept.front()));
    parked.messages.push_back(std::move(other));
  }
  std::ranges::move(kept, std::back_inserter(parked.messages));
  unpark(client);
}

}  // namespace ph::broker

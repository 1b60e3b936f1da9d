#include "service/broker/event_delivery.h"

#include <utility>
#include <vector>

#include "base/log.h"
#include "core/session/gateway_session.h"
#include "service/broker/client_connection.h"

namespace ph::broker {
namespace {

constexpr Duration kCrowdedLagMax = 10s;
constexpr Duration kCrowdedSlowLagMax = 1s;  // of a client that takes less than kSlowBytes between two checks
constexpr size_t kSlowBytes = 64 * 1024;

}  // namespace

bool EventDelivery::delivered_before(const session::Message& message, uint64_t uid,
                                     const session::SharedKey& group) const {
  return message.origin.again && context_.durable && context_.durable->got(message.origin, uid, group);
}

/// An event also waits for the disk share, because its source keeps it. A message of another node would stop that
/// node's messages for all other clients.
bool EventDelivery::must_wait(const Client& client, const PublishCompletionPtr& completion) const {
  const bool event = !context_.hub || completion != context_.hub->paced;
  return client.session->over_half_full() ||
         (event && client.session->queued() > 0 && client.session->over_share(2, 0));
}

void EventDelivery::deliver(Client& client, session::Outgoing& message, const session::Copy& copy,
                            const PublishCompletionPtr& completion, uint64_t record) {
  if (session::is_echo(message.share()->origin.gateway,
                       {client.session->client_id(), client.session->owner().mountpoint}))
    return;
  if (delivered_before(*message.share(), client.uid, copy.shared ? *copy.shared : nullptr)) return;
  const Instant now = context_.loop.now();
  const bool crowded = client.session->attached() && must_wait(client, completion);
  if (!crowded) client.stalled = false;
  if (!client.parked && (!crowded || client.stalled)) return enqueue(client, message, copy, record);
  if (!client.parked) {
    client.parked = std::make_unique<ParkedMessages>();
    client.parked->moved = now;
    client.parked->acked = client.connection->bytes_acked();
    clients_.insert(&client);
  }
  completion->hold();
  const session::Message& shared = *message.share();
  const bool first = std::exchange(last_parked_, shared.number) != shared.number;  // its receivers share the payload
  const size_t weight = sizeof(ParkedMessage) + (first ? sizeof(shared) + shared.bytes() : 0);
  client.parked->messages.push_back({message.share(),
                                     copy.qos,
                                     copy.retain,
                                     {copy.subscription_ids.begin(), copy.subscription_ids.end()},
                                     copy.shared ? *copy.shared : nullptr,
                                     completion,
                                     record,
                                     now,
                                     weight});
  if (context_.hub) context_.hub->state.parked_bytes += weight;
}

void EventDelivery::enqueue(Client& client, session::Outgoing& message, const session::Copy& copy, uint64_t record) {
  client.session->deliver(message, copy, context_.loop.now(), true);
  if (record != 0) context_.durable->delivered(record, *message.share());
}

void EventDelivery::unpark(Client& client, bool all) {
  if (!client.parked) return;
  const Instant now = context_.loop.now();
  auto& messages = client.parked->messages;
  while (!messages.empty() && (all || !must_wait(client, messages.front().completion))) {
    ParkedMessage m = std::move(messages.front());
    messages.pop_front();
    client.parked->moved = now;
    session::Copy copy;
    copy.qos = m.qos;
    copy.retain = m.retain;
    copy.subscription_ids = m.subscription_ids;
    copy.shared = &m.shared;
    if (context_.hub) context_.hub->state.parked_bytes -= m.weight;
    client.parked->taken += sizeof(m) + m.message->bytes();
    outgoing_.reset(std::move(m.message));
    enqueue(client, outgoing_, copy, m.record);
    context_.when_stored(client, [completion = std::move(m.completion)] { completion->release(); });
  }
  if (!messages.empty()) return;
  client.parked.reset();
  clients_.erase(&client);
}

void EventDelivery::check(Instant now) {
  std::vector<Client*> stalled;
  for (Client* client : clients_) {
    ParkedMessages& parked = *client->parked;
    const uint64_t acked = client->connection->bytes_acked();
    if (acked != parked.acked) parked.moved = now;
    parked.acked = acked;
    const Duration lag_max = std::exchange(parked.taken, 0) < kSlowBytes ? kCrowdedSlowLagMax : kCrowdedLagMax;
    const bool obstructs =
        context_.hub && context_.hub->state.crowded() && now - parked.messages.front().since >= lag_max;
    if (obstructs || now - parked.moved >= context_.options.stall_timeout) stalled.push_back(client);
  }
  for (Client* client : stalled) {
    log_warn("subscriber_stalled", {{"client_id", client->session->client_id()}});
    client->stalled = true;
    unpark(*client, true);
  }
}

}  // namespace ph::broker

#include "service/broker/wills.h"

#include <utility>

namespace ph::broker {
namespace {

constexpr size_t kWaitingBytesMax = size_t{1} << 20;  // in the journal; above, the will of a memory session waits
constexpr Duration kStoreRetry = 50ms;

}  // namespace

bool Wills::full(const session::Message& will, const std::string& user) const {
  const uint64_t bytes = will.bytes();
  return !context_.budgets.of(user)->memory.fits(bytes) ||
         bytes + context_.sum(&session::Counters::will_bytes) > context_.options.wills_bytes_max;
}

void Wills::count(Client& client) {
  const auto& will = client.session->will();
  context_.counters.will_bytes.subtract(client.will.bytes);
  client.will.bytes = will ? will->message->bytes() : 0;
  context_.counters.will_bytes.add(client.will.bytes);
  client.will.charge.set(client.will.bytes);
}

void Wills::note_routes(Client& client) {
  const auto& will = client.session->will();
  if (!will || client.will.routed || !context_.tap || !context_.tap->matches(will->message->topic)) return;
  client.will.routed = retained_.indexes().wills.add(will->message, will->delay, client.session->key());
}

void Wills::changed(Client& client) {
  count(client);
  client.will.routed.reset();
  note_routes(client);
  const session::Session& session = *client.session;
  if (!deferred_.empty()) deferred_.erase(session.key());
  if (!context_.durable || (!session.will() && !client.will.stored)) return;
  if (!session.durable()) return store_memory_will(client);
  client.will.stored = session.will().has_value();
  context_.durable->will(session.uid(), session.will());
}

/// Stores the will with the record of an empty session without expiry, or erases both. After a crash, that session is
/// a durable one, so it moves to another node and yields to a later CONNECT by the usual rules.
void Wills::store_memory_will(Client& client) {
  DurableSessions& durable = *context_.durable;
  const session::Session& session = *client.session;
  std::optional<session::SessionWill> will = session.will();
  if (will && !journal_has_room()) {
    if (deferred_.empty()) timer_->start(kStoreRetry, [this] { store_deferred(); });
    deferred_.insert(session.key());
    return;
  }
  client.will.stored = will.has_value();
  std::string key = session::keys::of(session::keys::kSession, client.uid);
  if (will) {
    will->delay = std::min(will->delay, context_.options.session_expiry_max);
    const session::SessionRecord record{
        .client_id = session.client_id(), .owner = session.owner(), .address = session.address()};
    durable.put(std::move(key), session::encode(record, durable.clock()));
  } else {
    durable.erase(std::move(key));
  }
  durable.will(client.uid, will);
}

/// CONNACK does not wait for the will, so nothing else limits the wills that wait for the disk.
bool Wills::journal_has_room() const {
  return context_.durable->waiting_bytes() < kWaitingBytesMax && context_.budgets.disk().free() > 0;
}

void Wills::store_deferred() {
  for (size_t bytes = 0; !deferred_.empty() && bytes < kWaitingBytesMax && journal_has_room();) {
    Client* const client = context_.find_client(deferred_.extract(deferred_.begin()).value());
    if (!client) continue;
    bytes += client->will.bytes;
    changed(*client);
  }
  if (!deferred_.empty()) timer_->start(kStoreRetry, [this] { store_deferred(); });
}

void Wills::discard(Client& client) {
  client.will.due.reset();
  client.session->set_will(std::nullopt);
  changed(client);
}

void Wills::restore(Client& client, session::SessionWill will, bool was_attached) {
  auto message = std::make_shared<session::Message>(*will.message);
  message->number = context_.durable->next();
  will.message = std::move(message);
  const Instant from = was_attached ? context_.loop.now() : client.session->detached_at();
  client.will.due = from + std::chrono::seconds(will.delay);
  client.will.stored = true;
  client.session->set_will(std::move(will));
  count(client);
}

void Wills::publish(Client& client) {
  client.will.due.reset();
  auto will = client.session->take_will();
  if (!will) return;
  const bool stored = client.will.stored;
  changed(client);
  if ((client.durable || stored) && context_.hub && context_.hub->state.discarding) return;
  if (!access_.may_publish_will(client, *will->message)) {
    context_.counters.publish_denied.add();
    return report(context_, client, Cause::will_denied, {{"topic", will->message->topic}});
  }
  auto message = std::make_shared<session::Message>(*will->message);
  if (context_.durable) message->number = context_.durable->next();
  message->received = context_.loop.now();
  const session::Session& session = *client.session;
  if (message->retain) {
    message->quota =
        std::make_shared<const std::string>(context_.options.quota_name(session.owner(), session.client_id()));
    message->retain = !retained_.exceeds_share(message->view());
    retained_.stamp(*message);
  }
  // Other workers, the hub and the tap store the message in later batches than the one that ends the will's record.
  // Until then it is a due delayed message, which a restart routes to the remaining sessions.
  if (stored && context_.durable->waits() && (message->qos > 0 || message->retain)) {
    const session::Owner& owner = session.owner();
    message->redo = true;
    context_.durable->put_off(
        message,
        {false, message->received, 0, {session.client_id(), owner.username, owner.mountpoint, session.address()}});
  }
  publishing_.publish_will(message);
}

}  // namespace ph::broker

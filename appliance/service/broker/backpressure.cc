#include "service/broker/backpressure.h"

#include <utility>
#include <vector>

#include "base/log.h"
#include "service/broker/connections.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

// --- subscribers

void Backpressure::delivered(Client& subscriber) {
  if (from_.connection == 0 || !subscriber.connection || !subscriber.session->over_half_full()) return;
  if (!subscriber.pressure) begin(subscriber);
  Pressure& p = *subscriber.pressure;
  p.calm = {};
  const PublisherId self{context_.index, subscriber.connection->id()};
  if (p.given_up || from_ == self || p.held.contains(from_)) return;
  if (p.held.empty()) {
    p.moved = context_.loop.now();
    p.shortest = subscriber.session->queued();
  }
  p.held.insert(from_);
  if (from_.worker == context_.index) return hold(from_.connection, subscriber.uid, true);
  context_.mail.send(from_.worker, PausePublisher{from_.connection, subscriber.uid, true});
}

void Backpressure::begin(Client& subscriber) {
  subscriber.pressure = std::make_unique<Pressure>();
  subscriber.pressure->since = context_.loop.now();
  subscriber.pressure->given_up = left_behind_.contains(origin_of(subscriber));
  subscriber.session->set_reserve(!subscriber.pressure->given_up);
  crowded_.insert(&subscriber);
  const uint64_t own = subscriber.connection->id();
  if (holders_.erase(own) != 0 || subscriber.connection->unseen.preloads) resume(own);
}

void Backpressure::moved(Client& subscriber) {
  Pressure& p = *subscriber.pressure;
  const size_t queued = subscriber.session->queued();
  if (queued < p.shortest) {
    p.shortest = queued;
    p.moved = context_.loop.now();
  }
  if (!p.held.empty() && !subscriber.session->fuller_than(1)) release(subscriber);
}

void Backpressure::release(Client& subscriber) {
  for (const PublisherId& id : std::exchange(subscriber.pressure->held, {})) {
    if (id.worker == context_.index)
      hold(id.connection, subscriber.uid, false);
    else
      context_.mail.send(id.worker, PausePublisher{id.connection, subscriber.uid, false});
  }
}

void Backpressure::give_up(Client& subscriber) {
  log_warn("subscriber_behind", {{"client_id", subscriber.session->client_id()},
                                 {"queued", subscriber.session->queued()},
                                 {"effect", "publishers are no longer slowed down"}});
  subscriber.pressure->given_up = true;
  subscriber.session->set_reserve(false);
  release(subscriber);
}

void Backpressure::ended(Client& client) {
  holders_.erase(client.connection->id());
  if (client.session->marks.overflowed) context_.durable->forget(*client.session);  // it reads no further page
  if (!client.pressure) return;
  if (client.pressure->given_up || !client.pressure->held.empty()) {
    const std::string origin = origin_of(client);
    remember(origin);
    context_.mail.send_to_others(SubscriberLeftBehind{origin});  // the next connection may be on any worker
  }
  end(client);
}

void Backpressure::remember(const std::string& origin) {
  if (left_behind_.size() >= kRememberedMax) left_behind_.erase(left_behind_.begin());
  left_behind_[origin] = context_.loop.now();
}

/// Returns the user and the address of a subscriber.
std::string Backpressure::origin_of(const Client& subscriber) {
  const session::Session& session = *subscriber.session;
  return session.address() + '\0' + session.owner().mountpoint + '\0' + session.owner().username;
}

void Backpressure::tick() {
  const Instant now = context_.loop.now();
  std::erase_if(left_behind_, [now](const auto& l) { return now - l.second >= kRemembered; });
  const std::vector<Client*> crowded(crowded_.begin(), crowded_.end());
  for (Client* client : crowded) {
    moved(*client);
    Pressure& p = *client->pressure;
    if (!p.held.empty() && (now - p.since >= kLongest || now - p.moved >= kStalled)) give_up(*client);
    if (!p.held.empty() || client->session->over_half_full()) continue;
    if (p.calm == Instant{}) {
      p.calm = now;
    } else if (now - p.calm >= kCalm) {
      left_behind_.erase(origin_of(*client));
      end(*client);
    }
  }
}

void Backpressure::end(Client& subscriber) {
  release(subscriber);
  subscriber.session->set_reserve(false);
  subscriber.pressure.reset();
  crowded_.erase(&subscriber);
}

// --- publishers of this worker

void Backpressure::hold(uint64_t connection, uint64_t subscriber, bool on) {
  if (!on) {
    const auto it = holders_.find(connection);
    if (it == holders_.end() || it->second.erase(subscriber) == 0 || !it->second.empty()) return;
    holders_.erase(it);
    return resume(connection);
  }
  ClientConnection* publisher = connections_.find(connection);
  if (!publisher || !publisher->client || publisher->client->pressure) return;
  auto& holders = holders_[connection];
  if (holders.empty()) context_.counters.limit_subscriber_behind.add();
  holders.insert(subscriber);
  publisher->channel().slow_down();
}

void Backpressure::resume(uint64_t connection) {
  // Not from here: a fan-out may be at work.
  context_.loop.post([this, connection] {
    ClientConnection* publisher = connections_.find(connection);
    if (!publisher || publisher->unseen.waits || holders_.contains(connection)) return;
    // The acknowledgements of a subscriber that is behind matter more than its preload.
    if (!publisher->unseen.preloads || publisher->client->pressure) publisher->resume(&session::Channel::speed_up);
  });
}

uint64_t Backpressure::sent(size_t bytes) {
  if (from_.connection == 0 || from_.worker != context_.index) return 0;
  ClientConnection* publisher = connections_.find(from_.connection);
  if (!publisher) return 0;
  Unseen& unseen = publisher->unseen;
  unseen.fresh += static_cast<uint32_t>(1 + bytes / kUnseenBytes);
  if (unseen.asked == 0 && unseen.fresh >= kUnseenMax / 4) ask(*publisher);
  if (unseen.asked + unseen.fresh >= kUnseenMax && !std::exchange(unseen.waits, true)) publisher->channel().slow_down();
  return from_.connection;
}

void Backpressure::ask(ClientConnection& publisher) {
  publisher.unseen.asked = std::exchange(publisher.unseen.fresh, 0);
  context_.mail.when_handled([this, connection = publisher.id()] { seen(connection); });
}

void Backpressure::seen(uint64_t connection) {
  ClientConnection* publisher = connections_.find(connection);
  if (!publisher) return;
  publisher->unseen.asked = 0;
  if (publisher->unseen.fresh >= kUnseenMax / 4) ask(*publisher);
  if (std::exchange(publisher->unseen.waits, false)) resume(connection);
}

}  // namespace ph::broker

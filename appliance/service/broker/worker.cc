#include "service/broker/worker.h"

#include <variant>

#include "base/log.h"
#include "core/session/command_observer.h"
#include "service/broker/subscription_gaps.h"

namespace ph::broker {

Worker::Worker(uint32_t index, const BrokerParts& broker, port::Loop& loop, port::Network& network)
    : context_(index, broker.options, loop, broker.tap, broker.journal, broker.budgets, *this),
      connections_(context_),
      traces_(loop, connections_),
      pauses_(context_, connections_),
      backpressure_(context_, connections_),
      routes_(context_, broker.indexes),
      retained_(context_, broker.indexes),
      acks_(context_),
      events_(context_, broker.indexes),
      router_(context_, routes_, retained_, acks_, events_, backpressure_),
      authenticator_(context_.options, loop, network, context_.counters, broker.logins),
      access_(context_, network, connections_, authenticator_),
      results_(context_),
      delayed_(context_, access_, retained_, router_, acks_, results_, pauses_),
      publishing_(context_, access_, retained_, router_, acks_, results_, delayed_, pauses_, backpressure_),
      offers_(context_, retained_),
      subscriptions_(context_, connections_, access_, routes_, offers_, events_),
      wills_(context_, access_, retained_, publishing_),
      sessions_(context_, connections_, routes_, router_, acks_, events_, offers_, backpressure_, wills_,
                broker.indexes),
      claims_(context_, connections_, sessions_, subscriptions_, routes_, router_, acks_, results_, wills_,
              broker.quota),
      transfers_(context_, sessions_, claims_, subscriptions_, wills_, broker.journal),
      logins_(context_, connections_, authenticator_, access_, wills_, claims_),
      policy_(context_, connections_, authenticator_, access_, subscriptions_, wills_),
      sys_(context_, router_),
      listeners_(*this, network),
      overload_(context_, connections_),
      ticker_(loop.make_timer()) {
  context_.counters_of_all = {&broker.indexes.retained_counters, &broker.indexes.sys_counters};
  if (broker.cluster) context_.hub = std::make_unique<HubLink>(context_.mail, *broker.cluster);
  if (context_.durable) context_.durable->shares_syncs = !broker.cluster;
}

Worker::~Worker() {
  for (const auto& [key, client] : context_.clients) client->offer.reset();  // searches use the retained messages
}

void Worker::connect(const std::vector<std::unique_ptr<Worker>>& workers) {
  std::vector<WorkerMail*> mail;
  for (const auto& w : workers) {
    mail.push_back(&w->context_.mail);
    context_.counters_of_all.push_back(&w->context_.counters);
  }
  context_.mail.connect(std::move(mail));
  context_.client_log = workers.front()->context_.client_log;
  acks_.set_workers(workers.size());
  router_.set_workers(workers.size());
}

void Worker::start() {
  routes_.follow_links();
  overload_.start();
  schedule_tick();
  sys_.start();
  if (!context_.clients.empty()) policy_.review_offline();  // the rules may have changed while the broker was stopped
}

void Worker::dismiss_clients_with_wills() {
  context_.stopping = true;
  listeners_.close();
  for (const auto& [id, connection] : connections_.all()) {
    const Client* const client = connection->client;
    if (client && client->session->will() && !(context_.hub && client->durable))
      connection->visit.dismiss(Cause::server_shutting_down);
    // The other clients stay a moment longer, but after that their events would reach no subscriber and no route.
    ClientEvents& events = sessions_.client_events();
    events.publish(events.disconnected(*connection, {.reason = mqtt::ReasonCode::server_shutting_down}));
  }
}

void Worker::stop() {
  context_.stopping = true;
  listeners_.close();
  ticker_->cancel();
  overload_.stop();
  sys_.stop();
  for (const auto& [id, connection] : connections_.all()) connection->visit.dismiss(Cause::server_shutting_down);
  sessions_.record_uptime();
  context_.mail.push();
}

void Worker::set_options(const BrokerOptions& fresh, const std::vector<port::Endpoint>& at) {
  if (context_.stopping) return;
  context_.set_options(fresh);
  retained_.set_limits();
  delayed_.set_limits();
  for (const auto& [id, connection] : connections_.all()) {
    connection->renames = context_.names.renames(*connection);
    connection->channel().set_asks_first(fresh.channel.asks_first);
  }
  if (const auto open = listeners_.listen(at, true); !open)
    log_error("listener_not_opened", {{"worker", context_.index}, {"error", open.error().to_string()}});
  policy_.review_logins();
  overload_.restart();
  sys_.start();
}

void Worker::remove(const ClientConnection& connection) {
  const uint64_t id = connection.id();
  logins_.connection_closed(id);
  access_.connection_closed(id);
  claims_.connection_closed(id);
  connections_.remove(id);
}

// --- time

void Worker::schedule_tick() {
  ticker_->start(Connections::kTick, [this] {
    tick();
    if (!context_.stopping) schedule_tick();
  });
}

void Worker::tick() {
  const Instant now = context_.loop.now();
  connections_.tick(now);
  sessions_.tick(now);
  sessions_.backlogs().tick();
  events_.check(now);
  routes_.follow_links();
  backpressure_.tick();
  // After a start, delayed messages wait for the sessions and routes of the other nodes.
  if (context_.owns_sessions()) delayed_.publish_due(now);
  retained_.sweep(now);
  logins_.tick(now);
  sessions_.close_book(now);
  context_.commands.close(0);  // a command stays in its session until the gateway has it
}

// --- messages from other workers

void Worker::on_message(uint32_t from, WorkerMessage& message) {
  std::visit(Overloaded{
                 [&](RoutedMessage& m) { router_.on(from, m); },
                 [&](ForwardDurable& m) { acks_.on(from, m); },
                 [&](PublishResultMoved& m) { results_.on(from, m); },
                 [&](PausePublisher& m) { backpressure_.on(from, m); },
                 [&](SubscriberLeftBehind& m) { backpressure_.on(from, m); },
                 [](SyncRequest&) {},  // WorkerMail handles these two
                 [](SyncReply&) {},
                 [&](MemberAnnounced& m) { routes_.on(from, m); },
                 [&](MemberLeft& m) { routes_.on(from, m); },
                 [&](ExclusiveRequest& m) { routes_.exclusive().on(from, m); },
                 [&](ExclusiveReply& m) { routes_.exclusive().on(from, m); },
                 [&](ExclusiveHeld& m) { routes_.exclusive().on(from, m); },
                 [&](ExclusiveRevoked& m) { subscriptions_.on(m); },
                 [&](ExclusiveReleased& m) { routes_.exclusive().on(from, m); },
                 [&](ConnectionEnded& m) { logins_.on(from, m); },
                 [&](SubscriptionGap& m) { close_gap(m, context_, connections_, routes_); },
                 [&](HubReply& m) { context_.hub->on(m); },
                 [&](HubMessage& m) { router_.on(m); },
                 [&](DeliveryPtr& m) { router_.on(std::move(m)); },
                 [&](ExportSession& m) { transfers_.on(m); },
                 [&](ImportSession& m) { transfers_.on(m); },
                 [&](DiscardJournal& m) { on(m); },
                 [](ToHub&) { PH_ASSERT(false, "only the hub gets these messages"); },
                 [&](auto& session_message) { claims_.on(from, session_message); },
             },
             message);
}

void Worker::on(const DiscardJournal& m) {
  const auto answer = [this] { context_.hub->send(DiscardDone{}); };
  if (m.flush) return context_.durable->once_durable(context_.durable->turn(), answer);
  delayed_.discard();
  sessions_.backlogs().discard();
  for (const auto& [id, connection] : connections_.all()) {
    const Client* const client = connection->client;
    // The successor publishes a stored will, so its client has to announce itself again.
    if (!client || client->session->uid() != 0 || client->durable || client->will.stored ||
        client->session->is_taking(1))
      connection->visit.dismiss(Cause::failed_over);
  }
  std::vector<Client*> ended;
  for (const auto& [key, client] : context_.clients)
    if (!client->durable && client->only_will()) ended.push_back(client.get());
  for (Client* client : ended) sessions_.end(*client);
  answer();
}

bool Worker::lingers() {
  return context_.durable && !context_.stopping && context_.durable->linger(context_.options.batch_linger);
}

/// The journal gets this turn's changes before other workers can build on them.
void Worker::before_push() {
  if (!context_.durable) return;
  acks_.report();
  context_.durable->flush(/*awaited=*/0);
}

}  // namespace ph::broker

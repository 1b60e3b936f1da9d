#include "service/broker/delayed_publisher.h"

#include <utility>

namespace ph::broker {
namespace {

constexpr size_t kDuePerTurn = 256;
constexpr Duration kTapRetry = 1s;

}  // namespace

DelayedPublisher::DelayedPublisher(WorkerContext& context, ClientAccess& access, RetainedMessages& retained,
                                   Router& router, DurableAcks& acks, PublishResults& results, ReadPauses& pauses)
    : context_(context),
      access_(access),
      retained_(retained),
      router_(router),
      acks_(acks),
      results_(results),
      pauses_(pauses),
      store_(context.options.delayed_max, context.options.delayed_bytes_max) {
  outgoing_.set_numbers(context.durable.get());
}

std::optional<mqtt::ReasonCode> DelayedPublisher::put_off(ClientConnection& connection, uint16_t packet_id,
                                                          session::MessageView view, uint32_t seconds,
                                                          RetainedPlace place) {
  const session::Session& publisher = *connection.client->session;
  const session::Publisher from{publisher.client_id(), publisher.owner().username, publisher.owner().mountpoint,
                                connection.peer().address};
  if (!keep(view, seconds, from, publisher.owner(), std::move(place))) {
    connection.visit.report(Cause::delayed_full, {{"topic", view.topic}});
    return mqtt::ReasonCode::quota_exceeded;
  }
  DurableSessions* const durable = context_.durable.get();
  if (!durable) return mqtt::ReasonCode::success;
  const size_t bytes = view.topic.size() + view.payload.size() + view.properties.size() + from.bytes();
  if (durable->waits()) durable->after(durable->turn(), [charge = pauses_.charge_journal(connection, bytes)] {});
  if (view.qos == 2 && publisher.durable()) durable->inbound(publisher.uid(), packet_id, true);
  if (view.qos == 0 || !durable->waits()) return mqtt::ReasonCode::success;
  durable->after(durable->turn(), [this, key = publisher.key(),
                                   result = PublishResult{connection.client->uid, packet_id, view.qos, true}] {
    results_.finish(key, result);
  });
  return std::nullopt;
}

void DelayedPublisher::put_off(session::MessageView view, uint32_t seconds, RetainedPlace place,
                               std::function<void(Result<bool>)> done) {
  if (!keep(view, seconds, {}, {}, std::move(place)))
    return done(fail(errors::busy, "too many messages wait for later"));
  if (!context_.durable || !context_.durable->waits()) return done(true);
  context_.durable->after(context_.durable->turn(), [done = std::move(done)] { done(true); });
}

/// Returns false if a limit is reached.
bool DelayedPublisher::keep(session::MessageView view, uint32_t seconds, const session::Publisher& from,
                            const session::Owner& owner, RetainedPlace place) {
  const size_t bytes = view.topic.size() + view.payload.size() + view.properties.size() + from.bytes();
  const auto budget = context_.budgets.of(context_.options.quota_name(owner, from.client_id));
  DurableSessions* const durable = context_.durable.get();
  if (context_.sum(&session::Counters::delayed) >= context_.options.delayed_max || !budget->memory.fits(bytes) ||
      (durable && !budget->disk.fits(bytes)) || !store_.fits(bytes)) {
    context_.counters.limit_delayed.add();
    return false;
  }
  view.received += std::chrono::seconds(seconds);  // its expiry begins when it is published
  outgoing_.reset(view);
  const session::MessagePtr message = outgoing_.share();
  store_.add(view.received, {message, seconds, false, from, charge(budget, bytes), std::move(place)});
  context_.counters.delayed.add();
  if (durable) durable->put_off(message, {false, view.received, seconds, from});
  return true;
}

/// Charges a user with a delayed message, which is in memory and with a journal also on disk.
std::shared_ptr<DelayedStore::Charges> DelayedPublisher::charge(const session::UserBudgetPtr& user, uint64_t bytes) {
  auto charges = std::make_shared<DelayedStore::Charges>();
  charges->memory.move_to(session::memory_of(user));
  charges->memory.set(bytes);
  charges->disk.move_to(session::disk_of(user));
  if (context_.durable) charges->disk.set(bytes);
  return charges;
}

void DelayedPublisher::publish_due(Instant now) {
  for (size_t left = kDuePerTurn; left > 0; --left) {
    auto entry = store_.take_due(now);
    if (!entry) return;
    if (!publish(std::move(*entry), now)) return;  // the next tick continues, when the slow worker has caught up
  }
  if (std::exchange(scheduled_, true)) return;
  context_.loop.post([this] {
    scheduled_ = false;
    if (!context_.stopping) publish_due(context_.loop.now());
  });
}

void DelayedPublisher::discard() {
  while (const auto entry = store_.take_due(Instant::max())) finish(*entry, false);
}

/// Returns false if a worker that gets the message has a full mailbox.
bool DelayedPublisher::publish(DelayedStore::Entry entry, Instant now) {
  entry.message = retained_.stamped(entry.message);
  const session::Message& message = *entry.message;
  if (session::expired(message.view(), now)) {
    context_.turn_away(DropReason::unrouted_expired, {message.topic, 1, message.qos > 0});
    finish(entry, false);
  } else if (!entry.tapped && !access_.may_publish(entry.publisher, message.topic)) {
    context_.turn_away(DropReason::publish_denied, {entry.publisher.client_id, 1, message.qos > 0});
    context_.log(Cause::delayed_denied, {entry.publisher.client_id, entry.publisher.address},
                 {{"topic", message.topic}});
    finish(entry, false);
  } else if (!entry.tapped && context_.tap && context_.tap->matches(message.topic)) {
    tap(std::move(entry));
  } else {
    return route(entry);
  }
  return true;
}

/// The message was acknowledged to its publisher, so it is offered again if the event plane has no room for it now.
void DelayedPublisher::tap(DelayedStore::Entry entry) {
  const session::Message& message = *entry.message;
  port::WriteBatch with;
  if (context_.durable)
    with = context_.durable->tapping(message.number, {true, message.received, entry.seconds, entry.publisher});
  port::Message event = event_of(message, context_.loop.now());
  context_.tap->take(std::move(event), std::move(with), [this, entry = std::move(entry)](const Result<>& outcome) {
    context_.loop.post([this, entry, taken = outcome.has_value(),
                        never = !outcome && outcome.error().code == port::errors::never_taken] {
      if (!taken && !never) return store_.put_back(context_.loop.now() + kTapRetry, entry);
      if (never) context_.turn_away(DropReason::route_refused, {entry.message->topic, 1, entry.message->qos > 0});
      route(entry);
    });
  });
}

bool DelayedPublisher::route(const DelayedStore::Entry& entry) {
  const bool redo = context_.durable && context_.durable->waits() && context_.mail.mailboxes() > 1;
  auto due = std::make_shared<session::Message>(*entry.message);
  due->redo = redo;
  const Fanout fanout = router_.route(std::move(due), nullptr);
  if (redo)
    acks_.when_durable(fanout.quorum, [this, entry] { finish(entry, true); });
  else
    finish(entry, false);
  return !fanout.slow_worker;
}

void DelayedPublisher::finish(const DelayedStore::Entry& entry, bool redo) {
  store_.finished(entry);
  context_.counters.delayed.subtract();
  if (context_.durable) context_.durable->delayed_done(entry.message->number, redo);
}

void DelayedPublisher::restore(const std::shared_ptr<session::Message>& message, const session::DelayedRecord& record) {
  message->received = record.due;
  const session::Publisher& from = record.publisher;
  const auto kind = from.username.empty() ? session::Owner::Kind::anonymous : session::Owner::Kind::user;
  const auto budget =
      context_.budgets.of(context_.options.quota_name({kind, from.username, from.mountpoint}, from.client_id));
  store_.restore(record.due,
                 {message, record.seconds, record.tapped, from, charge(budget, message->bytes() + from.bytes()),
                  message->retain ? retained_.reserve_again(message->view()) : nullptr});
  context_.counters.delayed.add();
}

}  // namespace ph::broker

#include "service/broker/publish_handler.h"

#include <utility>

#include "codec/mqtt/retained_refusal.h"
#include "codec/mqtt/text.h"

namespace ph::broker {

using mqtt::ReasonCode;

namespace {

[[gnu::cold]] ReasonCode refuse(const ClientConnection& connection, Cause cause, ByteView topic) {
  connection.visit.report(cause, {{"topic", topic}});
  return kind_of(cause).code;
}

[[gnu::cold]] ReasonCode refuse_topic(ClientConnection& connection) {
  connection.on_bad_packet({ReasonCode::topic_name_invalid, {.type = mqtt::PacketType::publish}});
  return ReasonCode::topic_name_invalid;
}

}  // namespace

PublishHandler::PublishHandler(WorkerContext& context, ClientAccess& access, RetainedMessages& retained, Router& router,
                               DurableAcks& acks, PublishResults& results, DelayedPublisher& delayed,
                               ReadPauses& pauses, Backpressure& backpressure)
    : context_(context),
      access_(access),
      retained_(retained),
      router_(router),
      acks_(acks),
      results_(results),
      delayed_(delayed),
      pauses_(pauses),
      backpressure_(backpressure) {
  outgoing_.set_numbers(context.durable.get());
}

std::optional<ReasonCode> PublishHandler::on_publish(ClientConnection& connection, const mqtt::Publish& publish) {
  if (connection.unseen.preloads) end_preload(connection);  // keeps the order if the pause has ended early
  if (context_.overloaded && (publish.qos == 0 || context_.memory_full)) {
    (publish.qos == 0 ? context_.counters.dropped_overload : context_.counters.limit_memory).add();
    return refuse(connection, Cause::broker_overloaded, publish.topic);
  }
  session::MessageView view;
  view.topic = publish.topic;
  view.payload = publish.payload;
  view.properties = mqtt::forwarded(publish.properties, properties_);
  view.qos = publish.qos;
  view.retain = publish.retain;
  view.expiry = publish.properties.message_expiry;
  view.received = context_.loop.now();
  std::optional<uint32_t> delay;
  if (connection.renames || view.topic.starts_with('$'))
    if (const auto refused = rename(connection, view, delay)) return refused;
  if (connection.access)
    if (const auto refused = check_access(connection, view)) return refused;
  RetainedPlace place;
  if (view.retain)
    if (const auto refused = check_retained(connection, view, delay.has_value(), place)) return refused;
  if (const auto refused = check_limits(connection, view)) return refused;
  if (delay) return delayed_.put_off(connection, publish.packet_id, view, *delay, std::move(place));
  outgoing_.reset(view);
  if (view.payload.size() >= Preload::kBytesMin && begin_preload(connection, publish.packet_id, place))
    return std::nullopt;
  return accept(connection, publish.packet_id, view, std::move(place));
}

/// Publishes the message in outgoing_, which has passed all checks.
std::optional<ReasonCode> PublishHandler::accept(ClientConnection& connection, uint16_t packet_id,
                                                 const session::MessageView& view, RetainedPlace place) {
  if (view.retain) outgoing_.reset(retained_.stamped(outgoing_.share()));
  if (context_.tap && context_.tap->matches(view.topic)) {
    tap(connection, packet_id, view, std::move(place));
    if (view.qos > 0) return std::nullopt;
    return ReasonCode::success;
  }
  if (stores_first(connection, view)) {
    store_and_route(connection, packet_id, std::move(place));
    return std::nullopt;
  }
  Fanout fanout = router_.route(outgoing_, connection.client);
  if (fanout.slow_worker) pauses_.hold_back(connection);
  const size_t bytes = view.topic.size() + view.payload.size();
  const bool charged = (fanout.quorum.workers != 0 || fanout.hub_stores) && context_.durable->waits();
  if (view.qos == 0 || !waits_for_disk(connection, packet_id, view.qos, fanout)) {
    if (charged)
      acks_.when_durable(fanout.quorum, [charge = pauses_.charge_journal(connection, bytes)] {}, Duration::max());
    return answer_now(connection, fanout);
  }
  acks_.when_durable(
      fanout.quorum,
      [this, key = connection.client->session->key(),
       charge = charged ? pauses_.charge_journal(connection, bytes) : session::Charge(),
       result = PublishResult{connection.client->uid, packet_id, view.qos, true}] { results_.finish(key, result); },
      view.qos == 1 && !context_.hub ? sync_wait(connection) : Duration());
  return std::nullopt;
}

ReasonCode PublishHandler::answer_now(const ClientConnection& connection, const Fanout& fanout) const {
  const bool v5 = connection.version() == mqtt::Version::v5;
  return fanout.any_receiver || !v5 ? ReasonCode::success : ReasonCode::no_matching_subscribers;
}

void PublishHandler::on_end(ClientConnection& connection) {
  end_preload(connection);
  runs_.flush();
}

// --- large messages in a cluster

/// Returns false if the message in outgoing_ continues at once.
bool PublishHandler::begin_preload(ClientConnection& connection, uint16_t packet_id, const RetainedPlace& place) {
  const session::MessageView& view = outgoing_.view();
  if (!context_.hub_routes(view.topic) || connection.client->pressure) return false;
  HubLink& hub = *context_.hub;
  if (hub.full() || (!view.retain && view.qos < 2 && !hub.state.filters.find(view.topic).any)) return false;
  const Preload preload{outgoing_.share(), hub.request()};
  preloading_[connection.id()] = {&connection, preload, packet_id, place};
  connection.unseen.preloads = true;
  connection.channel().slow_down();
  hub.send(preload, preload.message->bytes());
  hub.after(preload.request, [this, id = connection.id(), request = preload.request] {
    const auto it = preloading_.find(id);
    if (it != preloading_.end() && it->second.preload.request == request) end_preload(*it->second.connection);
  });
  return true;
}

void PublishHandler::end_preload(ClientConnection& connection) {
  if (!std::exchange(connection.unseen.preloads, false)) return;
  const Preloading ended = std::move(preloading_.extract(connection.id()).mapped());
  const session::MessageView view = ended.preload.message->view();
  outgoing_.reset(view, ended.preload.message->payload);  // takes a new number, in the order of routing
  const PublishResult result{connection.client->uid, ended.packet_id, view.qos, true};
  if (accept(connection, ended.packet_id, view, ended.place) && view.qos > 0)
    context_.loop.post([this, key = connection.client->session->key(), result] { results_.finish(key, result); });
  backpressure_.resume(connection.id());
}

// --- checks

/// Replaces the client's topic by the broker's. Returns the answer to a PUBLISH that is refused.
std::optional<ReasonCode> PublishHandler::rename(ClientConnection& connection, session::MessageView& view,
                                                 std::optional<uint32_t>& delay) {
  if (belongs_to_broker(connection, view.topic)) return deny(connection, view, false);
  if (view.topic.starts_with(mqtt::kDelayedPrefix)) {
    const auto delayed = mqtt::delayed_topic(view.topic);
    if (!delayed || delayed->topic.starts_with('$')) return refuse_topic(connection);
    view.topic = delayed->topic;
    delay = delayed->seconds;
  }
  if (!connection.renames) return std::nullopt;
  topic_ = context_.names.topic(connection, view.topic, connection.client->session->client_id());
  if (topic_.size() > UINT16_MAX) return refuse_topic(connection);
  // A rewrite rule can produce a topic of the broker: "old/$SYS/..." with "{1}/...".
  view.topic = topic_;
  if (belongs_to_broker(connection, view.topic.substr(connection.mountpoint.size())))
    return deny(connection, view, false);
  return std::nullopt;
}

/// Returns the answer to a PUBLISH that is denied; the connection may be closed by then.
std::optional<ReasonCode> PublishHandler::check_access(ClientConnection& connection, const session::MessageView& view) {
  const ByteView topic = view.topic.substr(connection.mountpoint.size());
  if (access_.may_publish(connection, topic, view.qos, view.retain)) return std::nullopt;
  return deny(connection, view, connection.access->policy()->deny_action() == security::DenyAction::disconnect);
}

/// Returns the answer to a PUBLISH for whose topic the client has no right.
ReasonCode PublishHandler::deny(ClientConnection& connection, const session::MessageView& view, bool disconnects) {
  const bool v5 = connection.version() == mqtt::Version::v5;
  // MQTT 3.x has no negative PUBACK, so the message is acknowledged and discarded [MQTT-3.3.5-2].
  const bool silent = !v5 && !disconnects;
  context_.turn_away(DropReason::publish_denied, {connection.client->session->client_id(), 1, silent && view.qos > 0});
  // In version 3, the channel closes for each refusal, after it has acknowledged the earlier messages.
  if (disconnects && (v5 || view.qos == 0))
    connection.visit.dismiss(Cause::publish_denied, {{"topic", view.topic}});
  else
    connection.visit.report(silent ? Cause::publish_dropped : Cause::publish_denied, {{"topic", view.topic}});
  return silent ? ReasonCode::success : ReasonCode::not_authorized;
}

/// Returns the answer to a PUBLISH that is refused. A message that the broker has no way to refuse is delivered, but
/// not retained.
std::optional<ReasonCode> PublishHandler::check_limits(ClientConnection& connection, session::MessageView& view) {
  if (lacks_disk(view, connection.client)) {
    context_.counters.limit_disk_full.add();
    if (view.qos > 0 || connection.listener->reports_refusals())
      return refuse(connection, Cause::disk_full, view.topic);
    view.retain = false;
  }
  return std::nullopt;
}

/// Returns the answer to a retained PUBLISH that is refused. A delayed message always needs its place now, because a
/// restart would forget which of them were promised one.
std::optional<ReasonCode> PublishHandler::check_retained(ClientConnection& connection, session::MessageView& view,
                                                         bool delayed, RetainedPlace& place) {
  view.quota = &connection.quota;
  const bool has_codes = connection.version() == mqtt::Version::v5;
  const bool answered = view.qos > 0 || connection.listener->reports_refusals();
  // MQTT 3 can only be disconnected, which holds up all its later messages. The user's own limit spares it that.
  const bool refusable = answered && (has_codes || context_.options.retained_max == limits::kRetainedMessagesMax);
  if (!refusable && !delayed) {
    view.retain = !retained_.exceeds_share(view);
    return std::nullopt;
  }
  auto reserved = retained_.reserve(view, refusable);
  if (!reserved && refusable) {
    const Cause cause = lacks_disk(view, connection.client) ? Cause::disk_full : Cause::retained_full;
    const ReasonCode code = refuse(connection, cause, view.topic);
    return has_codes ? mqtt::kRetainedRefusal : code;
  }
  view.retain = reserved.has_value();
  if (reserved) place = std::move(*reserved);
  return std::nullopt;
}

/// Returns whether the message would have to be stored while the disk, or the spool for another node, has no room. The
/// publisher then keeps it, and the reserve of the disk is not used up.
bool PublishHandler::lacks_disk(const session::MessageView& view, const Client* publisher) {
  if (context_.hub && view.qos > 0 && context_.hub->state.refuses(view.topic)) return true;
  if (!context_.durable || context_.budgets.disk().free() > 0) return false;
  if (view.retain && !view.payload.empty()) return true;
  return view.qos > 0 && router_.reaches_durable(view.topic, publisher);
}

// --- the event plane

void PublishHandler::tap(ClientConnection& connection, uint16_t packet_id, const session::MessageView& view,
                         RetainedPlace place) {
  TapRuns::Message message{.view = view, .packet_id = packet_id, .place = std::move(place)};
  if (view.qos == 1) message.sync_wait = sync_wait(connection);
  // Without a subscriber here, a message counts as routed when it arrives. So it needs no copy, and this worker is
  // woken only for its PUBACK.
  if (view.qos == 2 && connection.client->durable)
    message.shared = storable();
  else if (view.retain || (view.qos > 0 && (context_.hub || router_.has_subscriber(view.topic))))
    message.shared = outgoing_.share();
  runs_.add(connection, std::move(message));
  if (view.qos > 0) return;
  router_.route(outgoing_, connection.client);
  if (!connection.listener->reports_refusals()) return;
  // `posthouse publish` takes the answer to its next ping for success, so that ping waits until the tap has seen the
  // message. Its result may wait for a far acknowledgement, but a wait for no routes ends as soon as it has its turn.
  connection.channel().slow_down();
  runs_.flush();
  context_.tap->resume_far(std::string(1, '\0'), [this, id = connection.id()] {
    context_.loop.post([this, id] { backpressure_.resume(id); });
  });
}

/// Counts a message with QoS 1 whose PUBACK waits for the disk, and returns how long it may wait for a shared sync.
Duration PublishHandler::sync_wait(ClientConnection& connection) const {
  const Instant now = context_.loop.now();
  if (!connection.unseen.pace) connection.unseen.pace = std::make_unique<session::PublisherPace>(now);
  return connection.unseen.pace->on_message(now);
}

/// Publishes a will while the node stops. It does not wait for the tap, which with ack = "far" may never answer. The
/// will's record would then outlast the stop, and the next start would publish it again.
void PublishHandler::publish_last_will(const session::MessagePtr& message) {
  if (context_.tap && context_.tap->matches(message->topic))
    context_.tap->take(event_of(*message, context_.loop.now()), {}, [this, message](const Result<>& result) {
      if (result) return;
      context_.loop.post(
          [this, message] { context_.turn_away(DropReason::route_refused, {message->topic, 1, message->qos > 0}); });
    });
  const Fanout fanout = router_.route(message, nullptr);
  if (!context_.durable) return;
  // In a cluster the quorum includes other nodes, and the hub has its own timeout for them.
  const uint32_t awaited = context_.hub ? 0 : 1;
  context_.last_wills += awaited;
  context_.mail.when_handled([this, message, awaited, quorum = fanout.quorum] {
    acks_.when_durable(quorum, [this, message, awaited] {
      DurableSessions& durable = *context_.durable;
      if (message->redo) durable.delayed_done(message->number, true);
      durable.once_durable(durable.turn(), [this, awaited] { context_.last_wills -= awaited; });
    });
  });
}

void PublishHandler::publish_will(const session::MessagePtr& message) {
  if (context_.stopping) return publish_last_will(message);
  const auto route = [this, message] {
    const Fanout fanout = router_.route(message, nullptr);
    if (message->redo)
      acks_.when_durable(fanout.quorum,
                         [this, number = message->number] { context_.durable->delayed_done(number, true); });
  };
  if (!context_.tap || !context_.tap->matches(message->topic)) return route();
  context_.tap->take(event_of(*message, context_.loop.now()), {}, [this, route, message](Result<> result) {
    context_.loop.post([this, route, message, failed = !result] {
      if (failed) context_.turn_away(DropReason::route_refused, {message->topic, 1, message->qos > 0});
      route();
    });
  });
}

void PublishHandler::publish(std::shared_ptr<session::Message> message, std::function<void(Result<bool>)> done) {
  if (context_.hub && !context_.hub->state.ready)
    return done(fail(errors::busy, "the routes of other nodes are missing"));
  message->received = context_.loop.now();
  session::MessageView view = message->view();
  const auto delayed = view.topic.starts_with(mqtt::kDelayedPrefix) ? mqtt::delayed_topic(view.topic) : std::nullopt;
  if (delayed) view.topic = delayed->topic;
  RetainedPlace place;
  if (view.retain) {
    auto reserved = retained_.reserve(view, /*refusable=*/true);
    if (!reserved) return done(fail(errors::busy, "the store of retained messages is full; see broker.retained_max"));
    place = std::move(*reserved);
  }
  if (delayed) return delayed_.put_off(view, delayed->seconds, std::move(place), std::move(done));
  if (context_.durable) message->number = context_.durable->next();
  if (lacks_disk(message->view(), nullptr)) {
    context_.counters.limit_disk_full.add();
    return done(fail(errors::busy, "the disk has no room for the message"));
  }
  retained_.stamp(*message);
  const bool tapped = context_.tap && context_.tap->matches(message->topic);
  auto route = [this, message, done, tapped, place] {
    const Fanout fanout = router_.route(message, nullptr);
    acks_.when_durable(fanout.quorum, [done, received = tapped || fanout.any_receiver] { done(received); });
  };
  if (!tapped) return route();
  context_.tap->take(event_of(*message, context_.loop.now()), {}, [this, route, done](Result<> stored) {
    context_.loop.post([route, done, stored = std::move(stored)] {
      if (stored) return route();
      done(std::unexpected(stored.error()));
    });
  });
}

void PublishHandler::await_far(const std::string& key, const PublishResult& result, std::string waits_for) {
  auto reached = [this, key, result] { context_.loop.post([=, this] { results_.finish(key, result); }); };
  if (!context_.tap) return reached();
  context_.tap->resume_far(std::move(waits_for), std::move(reached));
}

// --- the disk

/// Returns whether a QoS 2 message has to be stored with its packet id before it is routed.
bool PublishHandler::stores_first(ClientConnection& connection, const session::MessageView& view) {
  const Client& client = *connection.client;
  if (view.qos != 2 || !context_.durable || !context_.durable->waits() || !client.durable) return false;
  if (client.recording > 0) return true;  // keeps the order of the client's messages
  if (context_.hub) return true;
  if (context_.mail.workers() == 1) return false;
  if (view.retain && context_.index != kRetainedWriter) return true;
  return router_.reaches_remote_durable(view.topic, &client);
}

/// Returns the message in outgoing_ in a form that can be routed again after a crash.
session::MessagePtr PublishHandler::storable() {
  auto message = std::make_shared<session::Message>(*outgoing_.share());
  message->redo = context_.durable->waits();  // with durability = "lazy" nothing waits for the records that it leaves
  return message;
}

void PublishHandler::store_and_route(ClientConnection& connection, uint16_t packet_id, RetainedPlace place) {
  const session::MessagePtr message = storable();
  DurableSessions& durable = *context_.durable;
  Client& client = *connection.client;
  ++client.recording;
  durable.record(client.uid, packet_id, message);
  durable.after(durable.turn(), [this, message, key = client.session->key(), held = std::move(place),
                                 result = PublishResult{client.uid, packet_id, 2, true, message->number}] {
    Client* const publisher = context_.find_client(key);
    if (publisher && publisher->uid == result.uid && publisher->recording > 0) --publisher->recording;
    const DurabilityQuorum quorum = route_stored(context_, router_, key, result.uid, message);
    acks_.when_durable(quorum, [this, key, result] { results_.finish(key, result); });
  });
}

/// Returns whether the answer has to wait until the message is on disk. For a QoS 2 message of a durable session its
/// packet id has to be there, too.
bool PublishHandler::waits_for_disk(ClientConnection& connection, uint16_t packet_id, uint8_t qos, Fanout& fanout) {
  if (!context_.durable) return false;
  const session::Session& publisher = *connection.client->session;
  if (qos == 2 && publisher.durable()) {
    context_.durable->inbound(publisher.uid(), packet_id, true);
    fanout.quorum.workers |= uint64_t{1} << context_.index;
    acks_.request(context_.index, fanout.quorum.sequence);
  }
  return fanout.quorum.request != 0 || (fanout.quorum.workers != 0 && context_.durable->waits());
}

}  // namespace ph::broker

#include "service/broker/router.h"

#include <algorithm>

#include "service/broker/client_connection.h"

namespace ph::broker {

Router::Router(WorkerContext& context, RouteReplica& routes, RetainedMessages& retained, DurableAcks& acks,
               EventDelivery& events, Backpressure& backpressure)
    : context_(context),
      routes_(routes),
      retained_(retained),
      acks_(acks),
      events_(events),
      backpressure_(backpressure),
      loads_(context, routes) {
  outgoing_.set_numbers(context.durable.get());
}

// --- a message of this worker

Fanout Router::route(const session::MessagePtr& message, const Client* publisher,
                     const PublishCompletionPtr& completion) {
  outgoing_.reset(message);
  return route(outgoing_, publisher, completion);
}

Fanout Router::route(session::Outgoing& message, const Client* publisher, const PublishCompletionPtr& completion) {
  const session::MessageView& view = message.view();
  DurableSessions* const durable = context_.durable.get();
  const uint64_t own = uint64_t{1} << context_.index;
  const bool pausable = view.qos > 0 && publisher && publisher->connection;
  const Backpressure::Scope scope(backpressure_, {context_.index, pausable ? publisher->connection->id() : 0});
  const uint64_t added = durable ? durable->added() : 0;
  // Before the search: a new subscription that the search misses then finds the retained message.
  const uint64_t version = view.retain ? retained_.keep(message) : 0;
  // A newer value of another site has arrived while this message waited for the disk. Subscribers end with that one.
  if (view.retain && version == 0 && retained_.has_newer(*message.share()))
    context_.loop.post([this, topic = std::string(view.topic)] {
      retained_.repeat(topic, [this](const session::MessagePtr& present) { route(present, nullptr); }, [] {});
    });
  // Other nodes may publish the same event, so only the hub delivers it.
  const bool event = completion && context_.hub_routes(view.topic);
  if (event) groups_.clear();
  const Matches found = event ? Matches{} : match(view.topic, publisher, true);
  Fanout out;
  out.quorum = {++sequence_, view.qos > 0 ? found.remote_durable : 0};
  out.any_receiver = found.receivers > 0 || found.remote != 0;
  deliver(message, found.receivers, context_.index, sequence_, completion);
  GroupDelivery delivery{publisher ? ByteView(publisher->session->client_id()) : ByteView(), completion, {}, 0};
  for (topics::SharedGroup* group : groups_) out.any_receiver |= deliver_to_group(message, *group, delivery, out);
  uint64_t remote = found.remote;
  if (view.retain) {
    // A value on its way may reach a later subscription, for which no retained message would correct it.
    if (view.payload.empty()) remote |= context_.mail.busy_workers();
    const uint64_t writer = retained_.is_stored(view.topic) ? uint64_t{1} << kRetainedWriter : 0;
    remote |= writer;
    out.quorum.workers |= writer;
  }
  if (durable && view.qos > 0 && (durable->added() != added || acks_.any_arriving())) out.quorum.workers |= own;
  if (out.quorum.workers & own) acks_.request(context_.index, sequence_);
  for (uint32_t w = 0; remote != 0 && w < context_.mail.workers(); ++w)
    if (w != context_.index && (remote >> w & 1)) {
      RoutedMessage* sent = send(w, message, version, out, (found.remote >> w & 1) != 0);
      if (sent) sent->completion = completion;
    }
  if (context_.hub_routes(view.topic)) [[unlikely]]
    send_to_hub(
        message,
        {nullptr, 0, version, publisher ? publisher->uid : 0, pausable ? publisher->connection->id() : 0, completion},
        out);
  return out;
}

/// A client on another worker replaces the value while this message is still on its way to a subscriber. The new value
/// can get there first, and the subscriber would end with the old one.
void Router::repeat_if_overtaken(const session::MessagePtr& message) {
  if (context_.mail.workers() == 1) return;
  context_.mail.when_handled([this, message] {
    const session::MessagePtr present = retained_.of_topic(message->topic).find_state(message->topic);
    if (present && session::is_own(*present) && present->stamp > message->stamp)
      retained_.repeat(message->topic, [this](const session::MessagePtr& copy) { route(copy, nullptr); }, [] {});
  });
}

void Router::send_to_hub(session::Outgoing& message, ClusterPublish publish, Fanout& fanout) {
  HubLink& hub = *context_.hub;
  const session::MessageView& view = message.view();
  using Found = cluster::FilterSummary::Found;
  const bool kept = view.qos > 0 && !hub.state.has_routes(context_.loop.exact_now());
  const Found found = kept ? Found{true, true} : hub.state.filters.find(view.topic);
  const bool required = view.retain || publish.completion || view.qos == 2;  // the hub notes sessions that use QoS 2
  if (!found.any && !required) return;
  if (hub.full()) {
    if (view.qos == 0 && !required) return context_.counters.dropped_mailbox_full.add();
    fanout.slow_worker = true;
  }
  fanout.any_receiver |= found.any;
  fanout.hub_stores = found.durable && view.qos > 0;
  if (view.qos > 0) fanout.quorum.request = publish.request = hub.request();
  if (publish.completion) publish.completion->hold();
  publish.message = message.share();
  const size_t bytes = publish.message->bytes();
  hub.send(std::move(publish), bytes);
}

/// Returns the message for the worker, valid until the next one is sent; null if it was dropped.
RoutedMessage* Router::send(uint32_t worker, session::Outgoing& message, uint64_t retained_version, Fanout& fanout,
                            bool has_subscribers) {
  const session::MessageView& view = message.view();
  if (context_.mail.full(worker)) {
    if (view.qos == 0 && retained_version == 0) {
      context_.counters.dropped_mailbox_full.add();
      return nullptr;
    }
    fanout.slow_worker = true;
  }
  RoutedMessage& out = context_.mail.send_routed(worker, message, retained_version != 0);
  out.sequence = sequence_;
  out.retained_version = retained_version;
  out.durable_ack = (fanout.quorum.workers >> worker & 1) != 0;
  if (has_subscribers)
    out.publisher = backpressure_.sent(view.topic.size() + view.properties.size() + view.payload.size());
  return &out;
}

// --- the sessions of this worker

/// Finds the sessions that a topic reaches, each of them once, and with `groups` also shared groups and other workers.
Router::Matches Router::match(ByteView topic, const Client* publisher, bool groups) {
  ++last_fanout_;
  groups_.clear();
  Matches out;
  const bool memory_only = context_.hub_routes(topic);
  const WorkerFilters::Workers others = routes_.match(topic, groups, [&](RouteReplica::Node& node) {
    if (node.groups && groups && !memory_only)
      for (const auto& group : *node.groups) groups_.push_back(group.get());
    for (const RouteReplica::Subscriber& s : node.local) {
      if (memory_only && s.client->durable) continue;
      const session::Subscription& subscription = *s.subscription;
      if (subscription.no_local && s.client == publisher) continue;  // [MQTT-3.8.3-3]
      if (s.client->fanout != last_fanout_ ||
          context_.options.overlapping_subscriptions == settings::Overlapping::each) {
        s.client->fanout = last_fanout_;
        s.client->fanout_slot = static_cast<uint32_t>(out.receivers);
        if (out.receivers == receivers_.size()) receivers_.emplace_back();
        Receiver& fresh = receivers_[out.receivers++];
        fresh.client = s.client;
        fresh.qos = 0;
        fresh.retain_as_published = false;
        fresh.ids.clear();
      }
      Receiver& r = receivers_[s.client->fanout_slot];
      r.qos = std::max(r.qos, subscription.qos);
      r.retain_as_published |= subscription.retain_as_published;
      if (subscription.id) r.ids.push_back(subscription.id);
    }
  });
  out.remote = others.subscribed;
  out.remote_durable = memory_only ? 0 : others.durable;
  return out;
}

void Router::deliver(session::Outgoing& message, size_t receivers, uint32_t source, uint64_t sequence,
                     const PublishCompletionPtr& completion) {
  const Instant now = context_.loop.now();
  for (size_t i = 0; i < receivers; ++i) {
    Receiver& r = receivers_[i];
    if (!moved_in_.empty() && had_before_move(*r.client, source, sequence)) continue;
    session::Copy copy;
    copy.qos = r.qos;
    copy.retain = r.retain_as_published && message.view().retain;
    copy.subscription_ids = r.ids;
    if (r.client->arriving) {
      // The old worker stores these messages, too, so the journal's bound pauses their publishers.
      const bool stored = r.client->durable && r.qos > 0 && message.view().qos > 0;
      if (stored || r.client->handover.size() < 2 * context_.options.session.memory_messages_max()) {
        copy.subscription_ids = {};
        r.client->handover.push_back({source, sequence, message.share(), copy, r.ids});
      } else {
        context_.turn_away(context_.sessions.queue_full(r.client->handover.size(), false),
                           {r.client->session->client_id(), 1, r.qos > 0 && message.view().qos > 0});
      }
    } else if (completion) {
      events_.deliver(*r.client, message, copy, completion);
    } else {
      r.client->session->deliver(message, copy, now);
      if (r.qos > 0) backpressure_.delivered(*r.client);
    }
  }
}

bool Router::has_subscriber(ByteView topic) {
  if (context_.hub_routes(topic) && context_.hub->state.filters.find(topic).any) return true;
  const Matches found = match(topic, nullptr, true);
  return found.receivers > 0 || found.remote != 0 || !groups_.empty();
}

bool Router::reaches_durable(ByteView topic, const Client* publisher) {
  if (context_.hub_routes(topic)) return context_.hub->state.filters.find(topic).durable;
  const Matches found = match(topic, publisher, true);
  return found.remote_durable != 0 || !groups_.empty() ||
         std::any_of(receivers_.begin(), receivers_.begin() + static_cast<std::ptrdiff_t>(found.receivers),
                     [](const Receiver& r) { return r.client->durable && r.qos > 0; });
}

bool Router::reaches_remote_durable(ByteView topic, const Client* publisher) {
  // The selected member of a shared group may be on any worker.
  return match(topic, publisher, true).remote_durable != 0 || !groups_.empty() || acks_.any_arriving();
}

// --- a message of another worker

void Router::on(uint32_t from, RoutedMessage& m) {
  if (m.message)
    outgoing_.reset(m.message);
  else
    outgoing_.reset(m.view);
  const Backpressure::Scope scope(backpressure_, {from, m.publisher});
  if (m.group) return receive_for_member(from, m);
  handled_[from] = m.sequence;
  if (m.retained_version) retained_.store(outgoing_.view().topic);
  if (m.durable_ack) acks_.request(from, m.sequence);
  if (m.completion && context_.hub_routes(outgoing_.view().topic)) return;  // the hub delivers the event
  const Matches found = match(outgoing_.view().topic, nullptr, false);
  deliver(outgoing_, found.receivers, from, m.sequence, m.completion);
}

std::vector<uint64_t> Router::handled() const {
  std::vector<uint64_t> out = handled_;
  out[context_.index] = sequence_;
  return out;
}

/// A third worker pushes a message to its receivers one after the other. The old worker of a session can get it and
/// send the session here, all before the push reaches this worker. The session would then get the message twice.
bool Router::had_before_move(const Client& client, uint32_t source, uint64_t sequence) const {
  const auto [first, last] = moved_in_.equal_range(client.uid);
  return std::any_of(first, last,
                     [&](const auto& move) { return source < move.second.size() && sequence <= move.second[source]; });
}

void Router::deliver_handover(Client& client, const std::vector<uint64_t>& seen) {
  context_.mail.when_handled([this, move = moved_in_.emplace(client.uid, seen)] { moved_in_.erase(move); });
  for (HandoverMessage& m : std::exchange(client.handover, {})) {
    if (m.sequence <= seen[m.source] || events_.delivered_before(*m.message, client.uid, nullptr)) continue;
    outgoing_.reset(m.message);
    m.copy.subscription_ids = m.subscription_ids;
    client.session->deliver(outgoing_, m.copy, context_.loop.now());
  }
}

// --- messages of the hub

void Router::on(const HubMessage& m) {
  const uint32_t hub = context_.mail.workers();
  outgoing_.reset(m.message);
  if (m.retained_version) retained_.store(m.message->topic);
  if (m.live) {
    const bool paced = !m.completion && m.message->qos > 0;
    deliver(outgoing_, match(m.message->topic, nullptr, false).receivers, hub, 0,
            paced ? context_.hub->paced : m.completion);
  }
  if (m.completion) m.completion->release();
}

void Router::on(DeliveryPtr delivery) {
  const peer::Recipient& to = delivery->to;
  const PublishCompletionPtr completion = std::move(delivery->completion);
  if (delivery->record != 0) context_.durable->mark_dirty();  // the hub's batch waits for the next one of this worker
  if (Client* const client = context_.find_client(to.key)) {
    const session::SharedKey group = to.group.empty() ? nullptr : std::make_shared<const std::string>(to.group);
    const session::Copy copy{to.qos, to.retain, false, 0, to.subscription_ids, &group};
    if (to.spared) client->session->spare(context_.loop.now());
    outgoing_.reset(delivery->message);
    const Backpressure::Scope scope(backpressure_, {delivery->worker, delivery->connection});
    if (completion || (to.qos > 0 && (client->parked || delivery->connection == 0))) {
      events_.deliver(*client, outgoing_, copy, completion ? completion : context_.hub->paced, delivery->record);
    } else {
      // A page of a backlog may exceed the output of a member with QoS 0.
      client->session->deliver(outgoing_, copy, context_.loop.now(), group && delivery->message->qos > 0);
      context_.durable->delivered(delivery->record, *delivery->message);
    }
    if (to.qos > 0) backpressure_.delivered(*client);
    if (group) loads_.update(*client);
  } else {
    context_.hub->send(std::move(delivery));
  }
  if (completion) completion->release();
}

// --- shared groups

/// Selects a member of the group and delivers the message to it. Returns false if the group has no members.
bool Router::deliver_to_group(session::Outgoing& message, topics::SharedGroup& group, GroupDelivery& delivery,
                              Fanout& fanout) {
  if (delivery.completion && events_.delivered_before(*message.share(), 0, group.key())) return true;
  const topics::SharedMember* member =
      group.choose(context_.options.shared_strategy, {context_.index, delivery.publisher, message.view().topic},
                   context_.loop.random());
  if (!member) return false;
  if (member->worker != context_.index) {
    send_to_member(message, group.key(), *member, delivery, fanout);
    return true;
  }
  const bool delivered = deliver_to_member(message, group.key(), member->uid, delivery);
  PH_ASSERT(delivered, "a worker knows its own members");
  remove_returned(message, delivery);
  return true;
}

/// Returns false if the session is not on this worker, or has left the group.
bool Router::deliver_to_member(session::Outgoing& message, const session::SharedKey& group, uint64_t uid,
                               const GroupDelivery& delivery) {
  Client* const client = routes_.find_member(uid);
  if (!client) return false;
  const auto& subscriptions = client->session->subscriptions();
  const auto found = subscriptions.find(*group);
  if (found == subscriptions.end() || !found->second.shared) return false;
  const session::Subscription& subscription = found->second;
  session::Copy copy;
  copy.qos = subscription.qos;
  copy.retain = subscription.retain_as_published && message.view().retain;
  if (subscription.id) copy.subscription_ids = {&subscription.id, 1};
  copy.shared = &subscription.shared;
  if (delivery.completion) {
    events_.deliver(*client, message, copy, delivery.completion);
  } else {
    const bool backlog = delivery.returned.page != nullptr;  // the pages of several workers can arrive at once
    if (backlog) client->backlog().allow(message.share()->bytes());
    client->session->deliver(message, copy, context_.loop.now(), backlog);
    if (copy.qos > 0) backpressure_.delivered(*client);
  }
  loads_.update(*client);
  return true;
}

void Router::send_to_member(session::Outgoing& message, const session::SharedKey& group, topics::SharedMember member,
                            GroupDelivery& delivery, Fanout& fanout) {
  if (context_.durable && message.view().qos > 0) fanout.quorum.workers |= uint64_t{1} << member.worker;
  RoutedMessage* const out = send(member.worker, message, 0, fanout);
  if (!out) return;
  out->group = group;
  out->member = member.uid;
  out->forward = delivery.forward;
  out->returned = std::exchange(delivery.returned, {});
  out->completion = delivery.completion;
  if (delivery.completion) delivery.completion->hold();  // the other worker may have to forward the message
}

/// The session may have moved or ended after it was selected: then the message follows it, or another member gets it.
/// Workers that wait until the message is on disk here then also wait for the next worker.
void Router::receive_for_member(uint32_t from, const RoutedMessage& m) {
  GroupDelivery delivery{{}, m.completion, m.returned, 0};
  Fanout fanout;
  fanout.quorum.sequence = ++sequence_;
  if (!deliver_to_member(outgoing_, m.group, m.member, delivery)) {
    topics::SharedGroup* const group = routes_.find_group(*m.group);
    const topics::SharedMember* const moved = group ? group->find(m.member) : nullptr;
    if (m.durable_ack || m.forward) delivery.forward = acks_.next_forward();
    if (moved)
      send_to_member(outgoing_, m.group, *moved, delivery, fanout);
    else if (!group || !deliver_to_group(outgoing_, *group, delivery, fanout))
      context_.turn_away(DropReason::group_without_member, {outgoing_.view().topic, 1, outgoing_.view().qos > 0});
  }
  remove_returned(outgoing_, delivery);
  if (delivery.forward != 0 && fanout.quorum.workers != 0)
    acks_.forwarded(delivery.forward, from, m);
  else if (m.forward)
    context_.durable->after(context_.durable->turn(),
                            [this, from, number = m.forward] { context_.mail.send(from, ForwardDurable{number}); });
  if (m.durable_ack) acks_.request(from, m.sequence);
  if (!m.completion) return;
  if (fanout.quorum.workers != 0)
    acks_.when_durable(fanout.quorum, [completion = m.completion] { completion->release(); });
  else
    m.completion->release();
}

/// Removes the old entry of a message, in the journal batch that has the new one.
void Router::remove_returned(session::Outgoing& message, GroupDelivery& delivery) {
  const ReturnedEntry entry = std::exchange(delivery.returned, {});
  if (entry.page) end_returned(entry, *message.share(), context_.durable.get());
}

void Router::redistribute(const session::SharedMessage& m, ReturnedEntry entry) {
  if (session::expired(m.message->view(), context_.loop.now())) {
    context_.turn_away(DropReason::unrouted_expired, {m.message->topic, 1, m.message->qos > 0});
    return end_returned(entry, *m.message, context_.durable.get());
  }
  context_.counters.shared_reassigned.add();
  const session::MessagePtr message = session::without_records(m.message);
  if (context_.hub) return context_.hub->send(Redistribute{message, m.shared, std::move(entry)}, message->bytes());
  topics::SharedGroup* const group = routes_.find_group(*m.shared);
  outgoing_.reset(message);
  const session::SessionDrop why = entry.evicted ? session::SessionDrop(DropReason::group_evicted)
                                                 : session::SessionDrop(DropReason::group_without_member);
  GroupDelivery delivery{.returned = std::move(entry)};
  Fanout fanout;
  fanout.quorum.sequence = ++sequence_;
  if (!group || !deliver_to_group(outgoing_, *group, delivery, fanout))
    context_.turn_away(why, {message->topic, 1, message->qos > 0});
  remove_returned(outgoing_, delivery);
}

// --- recovery

void Router::redo(const session::MessagePtr& message, const Client* publisher, const Receivers& has) {
  outgoing_.reset(message);
  const Matches found = match(message->topic, publisher, true);
  size_t missing = 0;
  for (size_t i = 0; i < found.receivers; ++i)
    if (!has.direct.contains(receivers_[i].client->uid)) std::swap(receivers_[missing++], receivers_[i]);
  deliver(outgoing_, missing, context_.index, ++sequence_, nullptr);
  for (const topics::SharedGroup* group : groups_) {
    const auto at = has.shared.find(*group->key());
    const topics::SharedMember* member =
        group->redelivery_member(at == has.shared.end() ? std::set<uint64_t>{} : at->second);
    if (member && member->worker == context_.index) deliver_to_member(outgoing_, group->key(), member->uid, {});
  }
  if (message->retain) retained_.redo(message);
}

}  // namespace ph::broker

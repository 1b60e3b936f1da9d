#include "service/broker/route_replica.h"

#include <algorithm>

#include "codec/mqtt/text.h"
#include "service/broker/topic_names.h"

namespace ph::broker {

using topics::SharedGroup;
using topics::SharedMember;

constexpr Duration kRememberedAfterDisconnect = 60s;

// --- subscriptions of this worker

void RouteReplica::add(Client& client, const std::string& filter, session::Subscription& subscription) {
  remember(client, filter);
  if (mqtt::shared_filter(filter)) return join(client, filter, subscription);
  const auto exclusive = exclusive_filter(filter);
  const ByteView topics = exclusive.value_or(filter);
  subscription.exclusive = exclusive.has_value();
  if (exclusive && client.uid) exclusive_.hold(std::string(topics), client);
  auto place = index_.insert(topics);
  subscription.place = place.node;
  subscription.slot = static_cast<uint32_t>(place.value.local.size());
  place.value.local.push_back({&client, &subscription});
  context_.counters.subscriptions.add();
  if ((client.durable && ++place.value.durable == 1) || place.value.local.size() == 1) share(place.node);
  if (context_.hub && !client.durable && place.value.local.size() == place.value.durable + 1)
    context_.hub->send(FilterAnnounced{std::string(topics), true});
  note_change();
}

void RouteReplica::remove(Client& client, const std::string& filter, session::Subscription& subscription) {
  forget(client, filter, {});
  withdraw(client, subscription);
}

void RouteReplica::withdraw(Client& client, session::Subscription& subscription) {
  if (subscription.shared) return leave(client, subscription, kNoWorker);
  const topics::NodeIndex node = subscription.place;
  if (subscription.exclusive) exclusive_.release(index_.filter(node), client.uid);
  Node& at = *index_.at(node);
  const bool last_durable = client.durable && --at.durable == 0;
  auto& local = at.local;
  local[subscription.slot] = local.back();
  local[subscription.slot].subscription->slot = subscription.slot;
  local.pop_back();
  context_.counters.subscriptions.subtract();
  if (context_.hub && !client.durable && local.size() == at.durable)
    context_.hub->send(FilterAnnounced{index_.filter(node), false});
  if (last_durable || local.empty()) share(node);
  index_.release(node);
  note_change();
}

void RouteReplica::remove_all(Client& client, uint32_t to) {
  if (to == kNoWorker) exclusive_.release_all(client, true);
  for (auto& [filter, subscription] : client.session->subscriptions()) {
    subscription.exclusive = false;  // the session keeps the filter
    forget(client, filter, kRememberedAfterDisconnect);
    if (subscription.shared)
      leave(client, subscription, to);
    else if (!mqtt::shared_filter(filter))  // a session that is still moving here has not joined its groups
      withdraw(client, subscription);
  }
}

// --- the history of subscriptions. Those of durable sessions have their own records.

void RouteReplica::follow_links() {
  const bool wanted = context_.durable && shared_.has_links;
  if (wanted == reports_history_) return;
  reports_history_ = true;
  for (const Client* client : context_.sorted_clients)
    for (const auto& [filter, subscription] : client->session->subscriptions())
      wanted ? remember(*client, filter) : forget(*client, filter, {});
  reports_history_ = wanted;
}

void RouteReplica::remember(const Client& client, const std::string& filter) {
  if (!reports_history_ || client.durable) return;
  if (shared_.history.add(subscription_name(client.session->owner(), client.session->client_id(), filter)))
    shared_.wake_writer();
}

void RouteReplica::forget(const Client& client, const std::string& filter, Duration after) {
  if (!reports_history_ || client.durable) return;
  const std::string name = subscription_name(client.session->owner(), client.session->client_id(), filter);
  if (shared_.history.remove(name, context_.loop.now() + after)) shared_.wake_writer();
}

// --- shared groups

void RouteReplica::join(Client& client, const std::string& filter, session::Subscription& subscription) {
  const topics::MemberState state = client.member_state();
  set_member(filter, {client.uid, context_.index}, state);
  subscription.shared = find_group(filter)->key();
  ++client.groups;
  members_[client.uid] = &client;
  context_.counters.subscriptions.add();
  context_.mail.announce(MemberAnnounced{filter, client.uid, state});
}

/// If the session moves, its new worker announces the member; this one only has to forward messages there.
void RouteReplica::leave(Client& client, session::Subscription& subscription, uint32_t to) {
  const session::SharedKey key = std::exchange(subscription.shared, nullptr);
  context_.counters.subscriptions.subtract();
  if (--client.groups == 0) members_.erase(client.uid);
  if (to != kNoWorker) return set_member(*key, {client.uid, to}, topics::MemberState::offline);
  remove_member(*key, client.uid);
  context_.mail.send_to_others(MemberLeft{*key, client.uid});
}

void RouteReplica::announce_online(Client& client) {
  if (client.groups == 0) return;
  const topics::MemberState state = client.member_state();
  for (const auto& [filter, subscription] : client.session->subscriptions()) {
    if (!subscription.shared) continue;
    set_member(filter, {client.uid, context_.index}, state);
    context_.mail.send_to_others(MemberAnnounced{filter, client.uid, state});
  }
}

void RouteReplica::set_member(const std::string& key, SharedMember member, topics::MemberState state) {
  const auto place = index_.insert(mqtt::shared_filter(key)->filter);
  auto& groups = place.value.groups;
  if (!groups) {
    groups = std::make_unique<Groups>();
    share(place.node);
    note_change();
  }
  auto it = std::ranges::find_if(*groups, [&](const auto& g) { return *g->key() == key; });
  if (it == groups->end())
    it = groups->insert(
        it, std::make_unique<SharedGroup>(std::make_shared<const std::string>(key), context_.loop.random().next()));
  (*it)->set(member, state);
}

void RouteReplica::remove_member(const std::string& key, uint64_t uid) {
  const topics::NodeIndex node = index_.node_of(mqtt::shared_filter(key)->filter);
  Node* at = node == topics::kNone ? nullptr : index_.at(node);
  if (!at || !at->groups) return;
  auto it = std::ranges::find_if(*at->groups, [&](const auto& g) { return *g->key() == key; });
  if (it == at->groups->end()) return;
  (*it)->remove(uid);
  if ((*it)->empty()) at->groups->erase(it);
  if (!at->groups->empty()) return;
  at->groups.reset();
  share(node);
  note_change();
  index_.release(node);
}

SharedGroup* RouteReplica::find_group(const std::string& key) {
  const Node* at = index_.find(mqtt::shared_filter(key)->filter);
  if (!at || !at->groups) return nullptr;
  const auto it = std::ranges::find_if(*at->groups, [&](const auto& g) { return *g->key() == key; });
  return it == at->groups->end() ? nullptr : it->get();
}

Client* RouteReplica::find_member(uint64_t uid) const {
  const auto it = members_.find(uid);
  return it == members_.end() ? nullptr : it->second;
}

// --- announcements of other workers

void RouteReplica::on(uint32_t from, const MemberAnnounced& m) {
  set_member(m.group, {m.uid, from}, m.state);
}

void RouteReplica::on(uint32_t, const MemberLeft& m) {
  remove_member(m.group, m.uid);
}

// --- the list of filters

namespace {

template <class Index>
port::TopicList page_of_filters(Index& index, const std::string& filter, const port::ListPage& page) {
  port::TopicList out;
  if (!filter.empty()) {
    if (index.find(filter)) out.rows.push_back({filter});
    out.count = out.rows.size();
    return out;
  }
  out.count = index.size();
  size_t skip = page.skip;
  const auto after = page.after ? std::optional(page.after->filter) : std::nullopt;
  index.visit_after(after, [&](std::string next) {
    if (skip > 0) return --skip, true;
    out.more = out.rows.size() == page.rows_max;
    if (!out.more) out.rows.push_back({std::move(next)});
    return !out.more;
  });
  return out;
}

}  // namespace

std::vector<std::string> RouteReplica::filters(size_t max, bool& rest) {
  shared_.change_noted = false;
  const auto read = [&](auto& index) { return exported_filters(index, max, rest); };
  return shares() ? shared_.filters.read(read) : read(index_);
}

port::TopicList RouteReplica::list(const std::string& filter, const port::ListPage& page) {
  const auto read = [&](auto& index) { return page_of_filters(index, filter, page); };
  return shares() ? shared_.filters.read(read) : read(index_);
}

/// Updates this worker's part of a filter in the index of the node.
void RouteReplica::share(topics::NodeIndex node) {
  if (!shares()) return;
  const Node& at = *index_.at(node);
  const uint64_t own = uint64_t{1} << context_.index;
  shared_.filters.set(context_.index, index_.filter(node),
                      {at.local.empty() ? 0 : own, at.durable != 0 ? own : 0, at.groups ? own : 0});
}

/// Call after share(), because another worker may read the filters at once.
void RouteReplica::note_change() {
  if (context_.options.on_filters && !shared_.change_noted && !shared_.change_noted.exchange(true))
    context_.options.on_filters();
}

}  // namespace ph::broker

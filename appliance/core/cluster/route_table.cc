#include "core/cluster/route_table.h"

#include <algorithm>

#include "codec/mqtt/text.h"

namespace ph::cluster {
namespace {

constexpr size_t kSessionKeySize = 9;

uint64_t row_hash(ByteView key, ByteView value) {
  return mix_bits(fnv1a(value, mix_bits(fnv1a(key))));
}

void set_bit(uint64_t& mask, uint32_t bit, bool on) {
  mask = (mask & ~(uint64_t{1} << bit)) | uint64_t{on} << bit;
}

/// Adds a matching subscription to the copy of the message for its session.
void combine(peer::Recipient& to, const SessionRow& row, const peer::SubscriptionValue& options,
             const RouteTable::Search& search) {
  to.qos = std::max(to.qos, std::min(options.qos, search.qos));
  to.retain |= options.retain_as_published && search.retain;
  to.durable |= row.durable && to.qos > 0;
  if (options.id != 0 && std::ranges::count(to.subscription_ids, options.id) == 0)
    to.subscription_ids.push_back(options.id);
}

}  // namespace

std::string filter_row_key(ByteView filter) {
  return std::string("f").append(filter);
}

std::string session_row_key(uint64_t uid, ByteView filter) {
  std::string out = "s";
  put_key(out, uid);
  return out.append(filter);
}

peer::Row load_row(uint64_t uid, topics::MemberState state) {
  peer::Row out{"l", {}, false, state == topics::MemberState::ready};
  put_key(out.key, uid);
  if (!out.removed) out.value.push_back(static_cast<char>(state));
  return out;
}

RouteTable::RouteTable(const std::vector<std::string>& names, FilterSummary& summary)
    : summary_(summary), nodes_(names.size()) {
  for (size_t i = 0; i < names.size(); ++i) nodes_[i].name = names[i];
  nodes_[kSelf].reachable = true;
}

uint32_t RouteTable::number_of(ByteView name) const {
  const auto it = std::ranges::find(nodes_, name, &NodeRows::name);
  return it == nodes_.end() || name.empty() ? kNoNode : static_cast<uint32_t>(it - nodes_.begin());
}

// --- changes

void RouteTable::set_name(uint32_t number, std::string name) {
  if (number == size()) nodes_.emplace_back();
  nodes_[number].name = std::move(name);
  for (auto& generation : ended_)
    std::erase_if(generation, [&](const auto& ended) { return ended.second.last_node == number; });
  for (auto& [key, client] : clients_) {
    if (client.last_node == number) client.last_node = kNoNode;
    for (SessionRow* row : client.rows)
      if (row->moved()) row->to_node = number_of(row->to);
  }
}

bool RouteTable::valid(const peer::Row& row) {
  const ByteView key = row.key;
  // session_of() reads the uid in the key, also for a removal.
  if (row.removed) return !key.starts_with('s') || key.size() >= kSessionKeySize;
  if (key.starts_with('f')) return key.size() > 1;
  if (!key.starts_with('s')) return !key.empty();
  if (key.size() == kSessionKeySize) return peer::unpack<peer::SessionValue>(row.value).has_value();
  const auto options = peer::unpack<peer::SubscriptionValue>(row.value);
  return options && key.size() > kSessionKeySize + options->prefix && options->qos <= 2 &&
         options->shared == mqtt::shared_filter(key.substr(kSessionKeySize)).has_value();
}

bool RouteTable::apply(uint32_t node, const peer::Row& row) {
  NodeRows& at = nodes_[node];
  const ByteView key = row.key;
  std::optional<peer::Row> old;
  if (const auto found = at.rows.find(key)) old = {{}, std::string(found->value), found->durable};
  row.removed ? at.rows.erase(key) : at.rows.put({key, row.value, at.copy, row.durable});
  if (row.removed ? !old : old && old->value == row.value && old->durable == row.durable) return false;

  if (old) at.digest -= row_hash(key, old->value);
  if (!row.removed) at.digest += row_hash(key, row.value);
  if (key.starts_with('f') && (!old || row.removed)) index_filter(node, key.substr(1), !old);
  if (key.starts_with('l') && key.size() == kSessionKeySize)
    if (SessionRow* const member = find_session(node, load_key(key.data() + 1))) update_groups(*member);
  if (!key.starts_with('s')) return true;
  const ByteView filter = key.substr(kSessionKeySize);
  if (filter.empty()) return index_session_row(node, old, row), true;

  const uint64_t uid = load_key(key.data() + 1);
  if (const auto packed = at.sessions.contains(uid) ? std::nullopt : at.rows.find(key.substr(0, kSessionKeySize)))
    unpack_session(peer::unpack<peer::SessionValue>(packed->value)->key);
  SessionRow& session = add_session(node, uid);
  // The new value first: workers read the summary meanwhile.
  if (!row.removed) summary_.add(filter.substr(peer::unpack<peer::SubscriptionValue>(row.value)->prefix), row.durable);
  if (old) index_subscription(session, filter, *old, false);
  if (!row.removed) index_subscription(session, filter, row, true);
  if (!session.client_ && session.subscriptions_ == 0) at.sessions.erase(uid);
  return true;
}

void RouteTable::index_session_row(uint32_t node, const std::optional<peer::Row>& old, const peer::Row& row) {
  NodeRows& at = nodes_[node];
  const uint64_t uid = load_key(row.key.data() + 1);
  const bool unpacked = at.sessions.contains(uid);
  if (old) {
    const peer::SessionValue before = *peer::unpack<peer::SessionValue>(old->value);
    at.present -= before.to.empty();
    at.durable -= old->durable;
    at.online -= before.online;
    if (!unpacked) packed_.take(before.key);
  }
  if (row.removed) {
    if (!unpacked) return;
    SessionRow& session = at.sessions.at(uid);
    index_session(session, nullptr, false);
    if (session.subscriptions_ == 0) at.sessions.erase(uid);
    return;
  }
  peer::SessionValue value = *peer::unpack<peer::SessionValue>(row.value);
  at.present += value.to.empty();
  at.durable += row.durable;
  at.online += value.online;
  const bool packs = node != kSelf && !unpacked && !row.durable && value.to.empty() && !clients_.contains(value.key);
  if (packs && packed_.add(value.key, node, uid)) return;
  unpack_session(value.key);
  index_session(add_session(node, uid), &value, row.durable);
}

/// Returns the present SessionRow, or a new one.
SessionRow& RouteTable::add_session(uint32_t node, uint64_t uid) {
  SessionRow& session = nodes_[node].sessions[uid];
  if (session.handle_ == 0) {
    session.handle_ = ++last_handle_;
    session.node = node;
    session.uid = uid;
  }
  return session;
}

/// Afterwards no packed session has the key.
void RouteTable::unpack_session(ByteView key) {
  const auto packed = packed_.take(key);
  if (!packed) return;
  auto value = peer::unpack<peer::SessionValue>(nodes_[packed->node].rows.find(session_row_key(packed->uid))->value);
  index_session(add_session(packed->node, packed->uid), &*value, false);
}

void RouteTable::repack(const std::string& key) {
  const auto client = clients_.find(key);
  if (client == clients_.end() || client->second.rows.size() > 1) return;
  const SessionRow& session = *client->second.rows.front();
  if (session.node == kSelf || session.durable || session.moved() || session.subscriptions_ > 0 ||
      !packed_.add(key, session.node, session.uid))
    return;
  remove_client(key);
  nodes_[session.node].sessions.erase(uint64_t{session.uid});
}

void RouteTable::copy_filters(uint32_t from, uint32_t to) {
  nodes_[from].rows.visit_from("f", [&](const RowMap::Row& row) {
    if (!row.key.starts_with('f')) return false;
    apply(to, {std::string(row.key)});
    return true;
  });
}

void RouteTable::index_filter(uint32_t node, ByteView filter, bool add) {
  add ? ++nodes_[node].routes : --nodes_[node].routes;
  if (node == kSelf) return;  // workers route to their memory sessions without the hub
  add ? summary_.add(filter, false) : summary_.remove(filter, false);
  const auto place = index_.insert(filter);
  set_bit(place.value.nodes, node, add);
  index_.release(place.node);
}

bool RouteTable::set_worker(ByteView filter, uint32_t worker, bool present) {
  const auto place = index_.insert(filter);
  set_bit(place.value.workers, worker, present);
  const bool any = place.value.workers != 0;
  index_.release(place.node);
  return any;
}

void RouteTable::index_subscription(SessionRow& session, ByteView filter, const peer::Row& row, bool add) {
  const Subscriber subscriber{&session, *peer::unpack<peer::SubscriptionValue>(row.value)};
  const ByteView topics = filter.substr(subscriber.options.prefix);
  if (!add) summary_.remove(topics, row.durable);
  add ? ++nodes_[session.node].routes : --nodes_[session.node].routes;
  add ? ++session.subscriptions_ : --session.subscriptions_;

  const auto place = index_.insert(topics);
  std::unique_ptr<BySession>& routes = place.value.sessions;
  if (!routes) routes = std::make_unique<BySession>();
  std::vector<Subscriber>& all = routes->subscribers;
  const auto first = std::ranges::lower_bound(all, session.handle_, {}, [](auto& s) { return s.row->handle_; });
  if (subscriber.options.shared)
    index_member(*routes, filter, subscriber, add);
  else if (add)
    all.insert(first, subscriber);
  else
    all.erase(std::ranges::find(first, all.end(), subscriber.options, &Subscriber::options));
  if (all.empty() && routes->groups.empty()) routes.reset();
  index_.release(place.node);
}

void RouteTable::index_member(BySession& routes, ByteView group, const Subscriber& member, bool add) {
  auto it = std::ranges::find_if(routes.groups, [&](const auto& g) { return *g->selection.key() == group; });
  if (it == routes.groups.end()) {
    topics::SharedGroup selection(std::make_shared<const std::string>(group), fnv1a(nodes_[kSelf].name));
    it = routes.groups.insert(it, std::make_unique<Group>(Group{std::move(selection), {}}));
  }
  Group& found = **it;
  SessionRow& session = *member.row;
  if (add) {
    found.members[session.handle_] = member;
    session.groups_.push_back(&found.selection);
    return update_groups(session);
  }
  found.members.erase(session.handle_);
  found.selection.remove(session.handle_);
  std::erase(session.groups_, &found.selection);
  if (found.members.empty()) routes.groups.erase(it);
}

/// Moves `value` into the session; null: its row was removed.
void RouteTable::index_session(SessionRow& session, peer::SessionValue* value, bool durable) {
  ClientRows* const before = std::exchange(session.client_, nullptr);
  const std::string old_key = session.key;
  if (before) std::erase(before->rows, &session);
  if (value) {
    static_cast<peer::SessionValue&>(session) = std::move(*value);
    session.to_node = session.moved() ? number_of(session.to) : kNoNode;
    session.durable = durable;
    session.client_ = &add_client(session.key);
    session.client_->rows.push_back(&session);
  }
  if (before && before->rows.empty()) remove_client(old_key);
  changed_.push_back(session.key);
  update_groups(session);
}

ClientRows& RouteTable::add_client(const std::string& key) {
  ClientRows& client = clients_[key];
  for (auto& generation : ended_)
    if (const auto ended = generation.extract(key)) static_cast<LastDelivery&>(client) = ended.mapped();
  return client;
}

void RouteTable::remove_client(const std::string& key) {
  constexpr size_t kGenerationSize = 4096;
  const auto client = clients_.extract(key);
  if (client.mapped().last_node == kNoNode || client.mapped().last_node == kSelf) return;
  if (ended_[0].size() >= kGenerationSize) ended_[1] = std::exchange(ended_[0], {});
  ended_[0][key] = client.mapped();
}

void RouteTable::update_groups(SessionRow& session) {
  using State = topics::MemberState;
  if (session.groups_.empty()) return;
  const NodeRows& at = nodes_[session.node];
  if (!session.online || !at.reachable)
    session.state_ = State::offline;
  else if (const auto load = at.rows.find(load_row(session.uid, {}).key))
    session.state_ = load->value.starts_with(static_cast<char>(State::busy)) ? State::busy
                     : session.durable                                       ? State::stalled
                                                                             : State::stalled_in_memory;
  else
    session.state_ = State::ready;
  for (topics::SharedGroup* group : session.groups_) group->set({session.handle_, session.node}, session.state_);
}

void RouteTable::set_reachable(uint32_t node, bool reachable) {
  if (std::exchange(nodes_[node].reachable, reachable) == reachable) return;
  for (auto& [uid, session] : nodes_[node].sessions) {
    update_groups(session);
    if (session.client_ && session.client_->rows.size() > 1) changed_.push_back(session.key);
  }
}

// --- sessions

SessionRow* RouteTable::find_session(uint32_t node, uint64_t uid) {
  const auto it = nodes_[node].sessions.find(uid);
  return it == nodes_[node].sessions.end() || !it->second.client_ ? nullptr : &it->second;
}

SessionRow* RouteTable::session_of(uint32_t node, ByteView row_key) {
  return row_key.starts_with('s') ? find_session(node, load_key(row_key.data() + 1)) : nullptr;
}

ClientRows* RouteTable::find_client(const std::string& key) {
  auto it = clients_.find(key);
  if (it != clients_.end()) return &it->second;
  unpack_session(key);
  it = clients_.find(key);
  return it == clients_.end() ? nullptr : &it->second;
}

SessionRow* RouteTable::local(const std::string& key) {
  SessionRow* out = nullptr;  // one worker may report a new session before another one reports the end of the old one
  if (const ClientRows* const client = find_client(key))
    for (SessionRow* row : client->rows)
      if (row->node == kSelf && !row->moved() && (!out || row->stamp > out->stamp)) out = row;
  return out;
}

bool RouteTable::superseded(const SessionRow& row) const {
  return row.settled != 0 && row.to_node != kNoNode && nodes_[row.to_node].version >= row.settled;
}

Location RouteTable::latest(const ClientRows* client, ByteView owner, bool follow) const {
  Location best;
  if (!client) return best;
  const auto rank = [&](const Location& l) {
    return std::tuple(l.stamp, !l.row->moved(), ByteView(nodes_[l.node].name));
  };
  for (SessionRow* row : client->rows) {
    if (superseded(*row) || !same_owner(row->owner, owner)) continue;
    const bool leads_on = row->to_node != kNoNode && (follow || row->node == kSelf);
    const Location here{row, leads_on ? row->to_node : row->node, leads_on ? row->next_stamp : row->stamp};
    if (!best.row || rank(here) > rank(best)) best = here;
  }
  return best;
}

/// Returns the latest row of the session that gets the messages for the subscriptions of `row`; null: none does.
SessionRow* RouteTable::successor(const SessionRow& row) const {
  if (!row.client_ || superseded(row)) return nullptr;
  SessionRow* const last = next_hop(row.client_, row.owner).row;
  return last->clean_stamp > row.stamp ? nullptr : last;
}

// --- routing

RouteTable::Matches RouteTable::match(const Search& search, Random& random) {
  Matches out;
  ++last_search_;
  index_.match(search.topic, [&](Routes& routes) {
    out.nodes |= routes.nodes;
    if (!routes.sessions) return;
    if (search.copy_per_filter) ++last_search_;
    for (const Subscriber& s : routes.sessions->subscribers) {
      SessionRow* const last = successor(*s.row);
      if (!last) continue;
      if (s.options.no_local && search.publisher && search.publisher->client_ == last->client_) continue;
      if (std::exchange(last->search_, last_search_) != last_search_) {
        last->slot_ = static_cast<uint32_t>(out.recipients.size());
        out.recipients.push_back({last->key, last->owner, last->stamp});
      }
      combine(out.recipients[last->slot_], *s.row, s.options, search);
    }
    for (const auto& group : routes.sessions->groups)
      if (auto member = choose(*group, search, random)) out.recipients.push_back(std::move(*member));
  });
  return out;
}

RouteTable::Reach RouteTable::reach(ByteView topic) {
  Reach out;
  const auto add = [&](const Subscriber& s) {
    out.nodes |= uint64_t{1} << s.row->node;
    if (s.row->durable && s.options.qos > 0) out.durable |= uint64_t{1} << s.row->node;
  };
  index_.match(topic, [&](const Routes& routes) {
    out.nodes |= routes.nodes;
    if (!routes.sessions) return;
    for (const Subscriber& s : routes.sessions->subscribers) add(s);
    for (const auto& group : routes.sessions->groups)
      for (const auto& [handle, member] : group->members) add(member);
  });
  return out;
}

RouteTable::Group* RouteTable::find_group(ByteView group) {
  const auto parts = mqtt::shared_filter(group);
  const Routes* const routes = parts ? index_.find(parts->filter) : nullptr;
  if (routes && routes->sessions)
    for (const auto& g : routes->sessions->groups)
      if (*g->selection.key() == group) return g.get();
  return nullptr;
}

std::optional<peer::Recipient> RouteTable::choose(ByteView group, const Search& search, Random& random) {
  Group* const found = find_group(group);
  return found ? choose(*found, search, random) : std::nullopt;
}

std::optional<peer::Recipient> RouteTable::choose(Group& group, const Search& search, Random& random) {
  using Strategy = topics::SharedStrategy;
  // Members that get the message at once come first, then those that keep it, on reachable nodes if possible.
  const auto fitness = [&](const SessionRow& row) {
    const bool reachable = nodes_[row.node].reachable;
    const bool works = row.state_ <= topics::MemberState::busy;
    if (!successor(row)) return 0;
    if (row.state_ == topics::MemberState::stalled_in_memory) return 2;
    return row.online && reachable ? 5 + works : row.durable ? 3 + reachable : 1;
  };
  const ByteView publisher = search.publisher ? ByteView(search.publisher->key) : ByteView();
  const uint64_t hash = search.strategy == Strategy::hash_topic      ? fnv1a(search.topic)
                        : search.strategy == Strategy::hash_clientid ? fnv1a(publisher)
                                                                     : search.event;
  const Subscriber* best = nullptr;
  if (hash == 0) best = &group.members.at(group.selection.choose(search.strategy, {kSelf}, random)->uid);
  if (!best || fitness(*best->row) < 4) {
    // The keys of the members decide, because handles differ between nodes.
    const uint64_t salt = hash != 0 ? hash : random.next();
    std::pair<int, uint64_t> highest{};
    for (const auto& [handle, member] : group.members) {
      const std::pair score(fitness(*member.row), mix_bits(fnv1a(member.row->key, salt)));
      if (score < highest) continue;
      highest = score;
      best = &member;
    }
    if (highest.first == 0) return std::nullopt;
  }
  peer::Recipient out{best->row->key, best->row->owner, best->row->stamp};
  combine(out, *best->row, best->options, search);
  out.group = *group.selection.key();
  return out;
}

topics::Demand RouteTable::demand(ByteView group, topics::SharedStrategy strategy) {
  const Group* const found = find_group(group);
  return found ? found->selection.demand(strategy) : topics::Demand::none;
}

uint64_t RouteTable::workers(ByteView topic) {
  uint64_t out = 0;
  index_.match(topic, [&](const Routes& routes) { out |= routes.workers; });
  return out;
}

void RouteTable::for_each_durable_filter(uint32_t node, const std::function<void(ByteView)>& visit) {
  const NodeRows& at = nodes_[node];
  at.rows.visit_from("s", [&](const RowMap::Row& row) {
    if (!row.durable || !row.key.starts_with('s') || row.key.size() == kSessionKeySize) return true;
    const SessionRow* const last = successor(at.sessions.at(load_key(row.key.data() + 1)));
    if (!last || last->node != node) return true;
    const ByteView filter = row.key.substr(kSessionKeySize);
    const auto options = *peer::unpack<peer::SubscriptionValue>(row.value);
    const Group* const group = at.reachable ? nullptr : find_group(filter);
    const auto takes_over = [&](const auto& m) {
      return nodes_[m.second.row->node].reachable && !m.second.row->moved();
    };
    if (options.qos > 0 && !(group && std::ranges::any_of(group->members, takes_over)))
      visit(filter.substr(options.prefix));
    return true;
  });
}

}  // namespace ph::cluster

#include "service/link/link_states.h"

#include <algorithm>
#include <unordered_map>
#include <utility>

#include "base/log.h"
#include "base/name.h"
#include "base/printable.h"
#include "codec/mqtt/text.h"
#include "service/events/mqtt_target.h"
#include "service/link/link_server.h"
#include "service/link/peers.h"
#include "service/link/upstream.h"

namespace ph::relay {
namespace {

// Mosquitto has the states of bridges there.
constexpr std::string_view kStatePrefix = "$SYS/broker/connection/";
constexpr std::string_view kStateSuffix = "/state";

std::string default_state_topic(std::string_view name) {
  return std::string(kStatePrefix).append(name).append(kStateSuffix);
}

const settings::MqttUpstream& state_keys_of(const settings::Settings& settings, const Upstream& link) {
  const auto found = std::ranges::find(settings.upstreams, link.name(), &settings::Upstream::name);
  PH_ASSERT(found != settings.upstreams.end(), "the links are those of the settings in use");
  return found->mqtt;
}

bool grants(const Peers* peers, const fleet::Row& row, std::string_view topic) {
  return !peers || peers->grants_topic(row.via.empty() ? row.name() : row.via, row.name(), topic);
}

}  // namespace

LinkStates::LinkStates(NodeId self, const fleet::Registry& gateways, port::Loop& loop, port::Peers* cluster)
    : self_(self),
      gateways_(gateways),
      loop_(loop),
      members_(cluster ? std::make_unique<MemberSenders>(*cluster, senders_) : nullptr) {
  restart();
}

void LinkStates::tick(const Node& node) {
  senders_ = node.server ? node.server->live_senders() : std::vector<std::string>();
  announce(node);
  const bool has_gateways = node.server || (members_ && !gateways_.rows().empty());
  if (members_ && has_gateways) members_->pull(node.server != nullptr);
  if (!node.broker) return published_.clear();
  States wanted;
  const settings::Node& here = node.settings.node;
  for (const Upstream* link : node.links) {
    const State state{.up = link->connected(), .gateway = {}};
    wanted.emplace(default_state_topic(here.name + "-" + link->name()), state);
    if (const std::string& topic = state_keys_of(node.settings, *link).state_topic; !topic.empty())
      wanted.emplace(fill_node(topic, here.site, here.name), state);
  }
  if (has_gateways) add_gateways(node.server ? node.server->peers() : nullptr, wanted);
  if (members_ && !members_->leads()) {
    // Each member has its own $SYS. The cluster shares all other topics, so one member publishes them.
    const auto shared = [](const auto& entry) {
      return !entry.second.gateway.empty() && !entry.first.starts_with('$');
    };
    std::erase_if(wanted, shared);
    std::erase_if(published_, shared);
  }
  publish_changes(wanted, *node.broker);
  if (loop_.now() >= complete_at_) tick_wills(node);
}

bool LinkStates::is_up(const fleet::Row& row) const {
  return std::ranges::binary_search(senders_, row.name()) || (members_ && members_->contains(row.name())) ||
         (!row.via.empty() && row.state(loop_.now()) == fleet::State::online);
}

void LinkStates::tick_wills(const Node& node) const {
  std::unordered_map<NodeId, const fleet::Row*> rows;
  if (node.wills.counters().remote_wills > 0)
    for (const auto& [name, row] : gateways_.rows())
      if (!row.forgotten) rows.emplace(row.report.origin, &row);
  const Peers* const peers = node.server ? node.server->peers() : nullptr;
  const auto site_of = [&](const NodeId& origin) -> std::optional<RemoteWills::Site> {
    const auto found = rows.find(origin);
    if (found == rows.end()) return std::nullopt;
    const fleet::Row& row = *found->second;
    return RemoteWills::Site{is_up(row), [&row, peers](std::string_view topic) { return grants(peers, row, topic); }};
  };
  node.wills.tick({site_of, *node.broker, std::bind_front(&port::RetainedState::find, node.retained), node.answer});
}

/// A relay passes on the topics of its own senders only, so that no announcement can go round a circle of nodes.
void LinkStates::announce(const Node& node) {
  const settings::Node& here = node.settings.node;
  std::erase_if(announcements_, [&node](const auto& entry) {
    return std::ranges::none_of(node.links, [&entry](const Upstream* link) { return link->name() == entry.first; });
  });
  for (Upstream* link : node.links) {
    StateAnnouncements& all = announcements_[link->name()];
    std::erase_if(all.by_name,
                  [&](const auto& entry) { return entry.first != here.name && !gateways_.find(entry.first); });
    const settings::MqttUpstream& keys = state_keys_of(node.settings, *link);
    all.set(here.name, {std::string(self_.bytes()), link->name(),
                        keys.state_remote ? fill_node(keys.state_topic, here.site, here.name) : std::string()});
    const Peers* const peers = node.server ? node.server->peers() : nullptr;
    for (const auto& [name, row] : gateways_.rows()) {
      if (!row.via.empty() || row.forgotten || row.state_topic.upstream.empty() || name == here.name) continue;
      all.set(name, {std::string(row.report.origin.bytes()), row.state_topic.upstream,
                     may_use_topic(row, peers) ? row.state_topic.topic : std::string()});
    }
    link->announce(all);
  }
}

void LinkStates::add_gateways(const Peers* peers, States& to) {
  std::set<std::string> refused;
  for (const auto& [name, row] : gateways_.rows()) {
    // A name with a slash or a wildcard is no level of a topic.
    if (row.forgotten || !is_name(name)) continue;
    const State state{.up = is_up(row), .gateway = name};
    to.emplace(default_state_topic(name), state);
    if (row.state_topic.topic.empty()) continue;
    if (may_use_topic(row, peers)) {
      to.emplace(row.state_topic.topic, state);
      continue;
    }
    refused.insert(name);
    if (!refused_.contains(name))
      log_warn("state_topic_refused", {{"node", name}, {"topic", printable(row.state_topic.topic)}});
  }
  refused_ = std::move(refused);
}

/// Below $SYS, a link may only have the topic that a bridge of its name would have.
bool LinkStates::may_use_topic(const fleet::Row& row, const Peers* peers) const {
  const std::string& topic = row.state_topic.topic;
  if (topic.empty() || !mqtt::utf8_valid(topic) || !mqtt::topic_valid(topic)) return false;
  if (!topic.starts_with('$')) return grants(peers, row, topic);
  const std::string link = row.name() + "-" + row.state_topic.upstream;
  return topic == default_state_topic(row.name()) || (topic == default_state_topic(link) && !gateways_.find(link));
}

void LinkStates::publish_changes(const States& wanted, port::MessageSink& broker) {
  size_t left = kPublishedAtOnce;
  const bool complete = loop_.now() >= complete_at_;
  std::erase_if(unconfirmed_,
                [&](const auto& entry) { return !wanted.contains(entry.first) || published_.contains(entry.first); });
  for (const auto& [topic, state] : wanted) {
    const auto known = published_.find(topic);
    if (known != published_.end() && known->second.up == state.up && !failed_.contains(topic)) continue;
    if (!state.up && !state.gateway.empty() && !complete) continue;
    // The row of a new gateway can get here from another member before the news of its connection.
    const bool may_be_early = members_ && !state.up && !state.gateway.empty() && known == published_.end();
    if (may_be_early && ++unconfirmed_[topic] <= kTicksForSenders) continue;
    if (left == 0) return;
    --left;
    published_[topic] = state;
    publish(topic, state, state.up ? "1" : "0", broker);
  }
  // A topic whose link or gateway no longer exists would keep its last state for ever.
  for (auto it = published_.begin(); it != published_.end() && left > 0;) {
    if (wanted.contains(it->first)) {
      ++it;
      continue;
    }
    --left;
    publish(it->first, it->second, {}, broker);
    it = published_.erase(it);
  }
}

/// An empty payload deletes the retained message.
void LinkStates::publish(const std::string& topic, const State& state, std::string payload, port::MessageSink& broker) {
  failed_.erase(topic);
  port::Message message;
  message.topic = topic;
  message.payload = Slice(std::move(payload));
  message.qos = 1;
  message.retain = true;
  // The gateway has chosen the topic, so the message must not become a command for another one.
  if (!topic.starts_with('$')) message.ungranted_sender = state.gateway;
  broker.publish(std::move(message), [this, topic, state](const Result<>& outcome) {
    if (outcome) return;
    published_.emplace(topic, state);  // so that a deletion is repeated, too
    failed_.insert(topic);
  });
}

void LinkStates::stop(port::MessageSink& broker) {
  for (auto& [topic, state] : published_)
    if (state.gateway.empty() && std::exchange(state.up, false)) publish(topic, state, "0", broker);
}

}  // namespace ph::relay

// LinkStates: publishes a retained "1" or "0" for each link of this node, and for each gateway whose events reach it
// (docs/link_states.md), and tells RemoteWills these states. It outlives the links, which a reload replaces. Event
// plane's loop; destroy it after the loop has stopped.
//
// Bound: two topics for each link and each row of the registry, and kPublishedAtOnce messages in a tick.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "core/fleet/registry.h"
#include "core/settings/settings.h"
#include "port/loop.h"
#include "port/message_sink.h"
#include "port/peers.h"
#include "port/retained_state.h"
#include "service/events/remote_wills.h"
#include "service/link/member_senders.h"
#include "service/link/state_announcements.h"

namespace ph::relay {

class LinkServer;
class Peers;
class Upstream;

class LinkStates {
 public:
  /// After a start or a reload, gateways that are alive have this time to connect before they are "0".
  static constexpr Duration kReconnectTime = 5s;
  static constexpr unsigned kTicksForSenders = 3;  // until each member knows of a connection at another one
  static constexpr size_t kPublishedAtOnce = 1000;

  /// The parts of the node that a reload can replace.
  struct Node {
    const settings::Settings& settings;
    const std::vector<Upstream*>& links;
    const LinkServer* server = nullptr;       // null: the node receives no links
    port::MessageSink* broker = nullptr;      // null: it has none
    port::RetainedState* retained = nullptr;  // likewise
    RemoteWills& wills;
    std::function<void(const link::RetainedRequest&)> answer;  // see RetainedExchange::pass_back()
  };

  /// `cluster` is null if the node is in none.
  LinkStates(NodeId self, const fleet::Registry& gateways, port::Loop& loop, port::Peers* cluster);

  /// Announces and publishes the changes. Call it once a second.
  void tick(const Node& node);
  /// Call it when the links have been opened again.
  void restart() { complete_at_ = loop_.now() + kReconnectTime; }
  /// Publishes "0" for the links of this node, because it ends.
  void stop(port::MessageSink& broker);

 private:
  struct State {
    bool up = false;
    std::string gateway;  // empty: the state of a link of this node
  };
  using States = std::map<std::string, State>;  // by topic

  void announce(const Node& node);
  bool is_up(const fleet::Row& row) const;
  void tick_wills(const Node& node) const;
  void add_gateways(const Peers* peers, States& to);
  bool may_use_topic(const fleet::Row& row, const Peers* peers) const;
  void publish_changes(const States& wanted, port::MessageSink& broker);
  void publish(const std::string& topic, const State& state, std::string payload, port::MessageSink& broker);

  const NodeId self_;
  const fleet::Registry& gateways_;
  port::Loop& loop_;
  std::vector<std::string> senders_;                         // that are connected to this node, sorted
  std::unique_ptr<MemberSenders> members_;                   // null: the node is in no cluster
  std::map<std::string, StateAnnouncements> announcements_;  // by upstream
  States published_;
  std::set<std::string> failed_;                 // topics whose last message the broker has refused
  std::set<std::string> refused_;                // gateways whose state topic is not granted, as logged
  std::map<std::string, unsigned> unconfirmed_;  // by topic: ticks for which its first state has been "0"
  Instant complete_at_{};                        // from then on, a gateway without a connection is "0"
};

}  // namespace ph::relay

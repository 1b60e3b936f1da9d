// CommandSwitch: the ways by which a node gets commands, for itself or for its senders: its broker, and the open
// connections of its upstreams (core/link/docs/commands.md). It stores nothing. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/metrics.h"
#include "base/watchers.h"
#include "codec/link/frames.h"
#include "core/fleet/registry.h"
#include "port/commands.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/events/mqtt_target.h"

namespace ph::relay {

class CommandSwitch;
class Peers;

std::string channel_frame(uint64_t id, const link::ChannelMessage& message);

/// The channels that this node has opened on one connection to a receiver.
class CommandUplink {
 public:
  /// May destroy its channel, and must do so after a ChannelClose.
  using Handler = std::function<void(link::ChannelMessage)>;

  class Channel {
   public:
    Channel(CommandUplink& uplink, const link::ChannelOpen& open, Handler handler);
    Channel(const Channel&) = delete;
    Channel& operator=(const Channel&) = delete;
    ~Channel();
    void send(link::ChannelTaken taken);
    /// Returns true if the receiver takes outcomes, and has acknowledged the last ones.
    bool takes_outcomes() const { return takes_outcomes_ && !has_outcomes_; }
    void send(link::ChannelOutcomes batch);

   private:
    friend class CommandUplink;
    void end(std::string reason);

    CommandUplink* uplink_;  // null: ended
    const uint64_t id_;
    const Handler handler_;
    size_t in_window_ = 0;
    bool has_state_ = false;
    bool takes_outcomes_ = false;
    bool has_outcomes_ = false;  // in flight
  };

  CommandUplink(CommandSwitch& owner, std::string upstream, const link::Hello& peer, port::Connection& connection);
  CommandUplink(const CommandUplink&) = delete;
  CommandUplink& operator=(const CommandUplink&) = delete;
  /// Ends all channels, and does not use the connection.
  ~CommandUplink();
  /// Returns false if the receiver has broken the protocol.
  bool take(const link::Channel& frame);

 private:
  friend class CommandSwitch;

  void end_channels(const std::string& reason);

  CommandSwitch& owner_;
  const std::string upstream_;
  const std::string peer_;
  port::Connection& connection_;
  std::string fault_;  // why the connection carries no commands
  std::map<uint64_t, Channel*> channels_;
  uint64_t last_id_ = 0;
};

struct CommandStats {
  uint64_t channels = 0;
  uint64_t delivered = 0;
  uint64_t relayed = 0;
  uint64_t refused = 0;

  using Self = CommandStats;
  static constexpr Metric<Self> kMetrics[] = {
      {&Self::channels,
       "command_channels",
       {"receiver_command_channels", "Gateways that get commands from or through this node now."}},
      {&Self::delivered,
       "commands_delivered",
       {"receiver_commands_delivered_total", "Commands of this node's broker that gateways have acknowledged."}},
      {&Self::relayed,
       "commands_relayed",
       {"receiver_commands_relayed_total", "Commands of other nodes that gateways have acknowledged."}},
      {&Self::refused,
       "command_channels_refused",
       {"receiver_command_channels_refused_total", "Requests for commands without a grant, or beyond a limit."}},
  };
};
static_assert(all_declared<CommandStats>());

class CommandSwitch {
 public:
  static constexpr size_t kGatewaysMax = 100'000;  // of one relay, and names of origins

  struct Options {
    std::string node_name;
    port::CommandSource* broker = nullptr;      // null: the node has none
    std::set<std::string> relay_to;             // upstreams for the channels of senders without a grant here
    const fleet::Registry* gateways = nullptr;  // may be null
    std::vector<NodeId> own_origins{};          // of the events that enter here: this node, and its MQTT bridges
    const port::Peers* cluster = nullptr;       // null: the node is in none
  };
  /// The effect of a takeover of the fleet (core/fleet/docs/takeover.md).
  struct Takeover {
    std::set<std::string> former;            // upstreams that carry no commands any more
    std::string successor{};                 // the upstream that stands in for them; empty: none
    std::optional<Instant> manages_since{};  // this node has taken over
  };
  CommandSwitch(Options options, port::Loop& loop) : options_(std::move(options)), loop_(loop) {}

  const Options& options() const { return options_; }
  port::Loop& loop() const { return loop_; }
  CommandStats& stats() { return stats_; }

  /// Ends the channels at former managers.
  void follow(Takeover takeover);
  const Takeover& takeover() const { return takeover_; }
  /// Returns true if the connections of `upstream` carry the channels for one of `wanted`.
  bool carries(const std::string& upstream, const std::set<std::string>& wanted) const;
  /// Returns why no connection of these upstreams can carry a channel; no trouble if one can.
  link::ChannelState obstacle(const std::set<std::string>& upstreams) const;
  /// Returns null if there is an obstacle, or if the receiver does not read.
  std::unique_ptr<CommandUplink::Channel> open(const std::set<std::string>& upstreams, link::ChannelOpen open,
                                               CommandUplink::Handler handler);
  /// Changes with the open connections.
  uint64_t revision() const { return revision_; }
  /// Runs `connected` with the upstream of each new connection, until the result is destroyed.
  [[nodiscard]] std::shared_ptr<void> watch(std::function<void(std::string)> connected) {
    return watchers_.add(std::move(connected));
  }
  /// Gets the bodies of the COMPARE frames of all receivers. Returns false if one is malformed.
  std::function<bool(ByteView body)> on_compare = [](ByteView) { return true; };

  /// Returns link::ChannelState::broker of this node, without a limit.
  std::vector<uint64_t> broker_hashes() const;

  /// Notes the name of an origin, so that its events do not return to it as commands.
  void note_gateway(const NodeId& node, ByteView name);
  /// Sets the grants of `send_commands`. Without them, no message from a link becomes a command.
  void use_peers(std::weak_ptr<const Peers> peers) { peers_ = std::move(peers); }
  /// Decides whether an event that is published under `topic` may become a command.
  void sender_of(const event::Block& block, std::string_view topic, MqttTarget::Sender& out);

 private:
  friend class CommandUplink;

  bool entered_here(const event::Block& block) const;
  std::string_view reported_name(const NodeId& origin);

  const Options options_;
  port::Loop& loop_;
  std::vector<CommandUplink*> uplinks_;
  Takeover takeover_;
  uint64_t revision_ = 0;
  Watchers<std::string> watchers_;
  CommandStats stats_;
  std::weak_ptr<const Peers> peers_;
  std::unordered_map<NodeId, std::string> names_;
  std::pair<NodeId, std::string> unnamed_{NodeId(), NodeId().hex()};  // the latest origin without a name, and its text
  uint64_t listed_changes_ = 0;                                       // of the registry, when its names were last read
  Instant next_listing_ = Instant::min();
};

}  // namespace ph::relay

// Settings: the configuration of a node as values, one struct for each TOML table. parse() returns them complete and
// checked, so no other code validates again. schema.cc has the keys, their ranges and their descriptions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/ids.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/time.h"
#include "core/filter/rule.h"
#include "core/session/limits.h"
#include "core/settings/access.h"
#include "core/settings/agent.h"
#include "core/settings/broker.h"
#include "core/settings/cluster.h"
#include "core/settings/files.h"
#include "core/settings/fleet_settings.h"
#include "core/settings/line_input.h"
#include "core/settings/listener_settings.h"
#include "core/settings/system.h"
#include "core/settings/upstream.h"

namespace ph::settings {

struct Node {
  std::string name;  // never empty after parse(); default: the hostname
  std::string site;  // never empty after parse(); default: the node's name
  std::string data_dir = "/var/lib/posthouse";
  Bytes disk_reserve{limits::kDiskReserve};
  Duration sync_interval = std::chrono::milliseconds(100);
  bool operator==(const Node&) const = default;
};

/// Rights of the nodes with matching certificate names.
struct Peer {
  std::string name;                     // mask
  std::string node_id;                  // 32 hex digits; empty: the id that the certificate used first
  std::vector<std::string> categories;  // masks; empty: all
  std::vector<std::string> relays;      // "*", node ids, or masks of certificate names
  std::vector<std::string> commands{};  // topic filters with {node}
  Duration command_expiry = std::chrono::hours(1);
  std::vector<std::string> relay_commands{};  // masks of certificate names
  std::vector<std::string> send_commands{};   // topic filters with {node}
  std::vector<std::string> topics{};          // topic filters with {node}; empty: all
  bool operator==(const Peer&) const = default;
};
struct Receiver : Files {
  std::string link;         // address; empty: no link listener, the files are only for routes of this node
  std::string lsd;          // address; empty: off
  std::optional<bool> tls;  // always set after parse()
  bool insecure_plain = false;
  uint32_t connections_max = limits::kLinkConnectionsMax;
  std::optional<uint32_t> peer_categories_max;  // always set after parse(): half of categories_max
  Duration stream_ttl = limits::kStreamTtl;
  Bytes memory_max{limits::kReceiverMemory};
  Bytes staging_max{1ull << 30};
  std::vector<Peer> peers;  // the first match applies; without a match: Peer{}
  bool operator==(const Receiver&) const = default;
};

enum class Ack : uint8_t { local, far };
enum class Forward : uint8_t { all, subscribed };
enum class OnFull : uint8_t { block, drop_oldest, drop_newest };
struct Spool {
  std::optional<Bytes> size_max;
  std::optional<Duration> expire_after;
  OnFull on_full = OnFull::block;
  std::optional<uint32_t> copies;  // nullopt: 2 while the node's sessions have replicas
  bool operator==(const Spool&) const = default;
};
struct Target {
  enum class Kind : uint8_t { upstream, files, mqtt };
  Kind kind = Kind::upstream;
  std::string text;   // upstream: its name; mqtt: the topic template
  std::string topic;  // topic template for an upstream with protocol mqtt; empty: the message's own topic
  std::string strip;  // text that is removed from the beginning of the message's topic before
  std::optional<uint32_t> qos_max{};  // for an upstream with protocol mqtt
  bool envelope = false;              // for the kind mqtt
  /// Returns the name in metrics, cursors and status: the upstream's name, "files", or "mqtt:" and the template.
  std::string name() const { return kind == Kind::files ? "files" : kind == Kind::mqtt ? "mqtt:" + text : text; }
  bool operator==(const Target&) const = default;
};
enum class DropScope : uint8_t { local, all };
struct Route {
  std::string name;
  std::vector<std::string> categories;
  std::vector<std::string> topics;
  std::vector<Target> to;
  Ack ack = Ack::local;
  Forward forward = Forward::all;
  Spool spool;
  std::string category;  // for events made from MQTT messages; never empty after parse(); default: the route's name
  std::optional<MessageFormat> format;
  std::vector<filter::Rule> filters{};
  uint32_t priority = 0;
  std::string time_key{};                 // member of JSON lines that has their time; empty: none
  std::optional<DropScope> drop_scope{};  // see drops_all_events()
  bool is_default() const { return categories.empty() && topics.empty(); }
  bool operator==(const Route&) const = default;
};

enum class TlsClock : uint8_t { strict, floor };
struct Tls {
  std::string ca;
  std::string cert;
  std::string key;
  std::string crl;  // empty: none
  TlsClock clock = TlsClock::strict;
};
/// API socket of the service that systemd starts.
inline constexpr std::string_view kServiceSocket = "/run/posthouse/api.sock";
struct Api {
  std::string socket;  // empty: see io/api_socket.h
  std::string bind;    // empty: only the Unix socket
  std::optional<bool> tls;
  bool insecure_plain = false;
  std::vector<std::string> hosts;  // masks
};
struct Log {
  LogLevel level = LogLevel::info;
};

/// The limits of the broker's parts are members of their own structs.
struct Broker : session::ConnectionLimits, session::QueueLimits, BrokerLimits {
  uint32_t workers = 0;  // 0: one per core
  Durability durability = Durability::fsync;
  Access access;
};

struct Settings {
  Node node;
  std::optional<Agent> agent;
  std::optional<Receiver> receiver;
  std::vector<LineInput> inputs;
  std::vector<Upstream> upstreams;
  std::vector<Route> routes;
  std::vector<Listener> listeners;
  std::optional<Tls> tls;
  Api api;
  Log log;
  Broker broker;
  Cluster cluster;
  Fleet fleet;
  std::optional<System> system;
};

}  // namespace ph::settings

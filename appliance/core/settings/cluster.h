// Settings of [cluster]: the nodes that act as one broker, and the policy for nodes that are away.
#pragma once

#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/time.h"
#include "core/settings/address.h"

namespace ph::settings {

inline constexpr uint32_t kClusterPeersMax = 63;    // besides this node: a set of nodes has 64 bits
inline constexpr uint32_t kClusterWorkersMax = 63;  // the hub takes the place of one worker
inline constexpr Duration kPeerTimeoutDefault = 2s;

enum class AckPolicy : uint8_t { peer, local };
enum class AbsentSession : uint8_t { automatic, start_new, refuse };
enum class Rebalance : uint8_t { manual, automatic };
enum class ClusterRole : uint8_t { core, replicant };

/// [cluster.store]: the etcd that stores the regular tables.
struct ClusterStore {
  std::vector<std::string> endpoints;  // URLs; empty: each core runs a member
  std::string ca;
  std::string cert;
  std::string key;
  std::string bind;  // empty: see Cluster::store_address()
  Duration heartbeat_interval = 100ms;
  Duration election_timeout = 1s;
  Bytes quota = 1_GiB;
  bool insecure_plain = false;
};

struct Cluster {
  std::string name = "posthouse";
  std::string bind = "0.0.0.0:4370";
  std::string messages_bind;       // empty: see messages_address()
  std::vector<std::string> peers;  // see parse_cluster_peer(); may include this node
  AckPolicy ack_policy = AckPolicy::peer;
  AbsentSession absent_session = AbsentSession::automatic;
  std::optional<Bytes> spool_max;   // nullopt: only the disk limits it
  std::optional<ClusterRole> role;  // nullopt: core
  std::vector<std::string> seeds;   // as `peers`
  std::string dns;                  // see parse_cluster_dns()
  std::string dns_server;
  std::string advertise;
  std::optional<uint32_t> replicas;  // nullopt: 1 with three or more cores, otherwise 0
  bool replicas_required = false;
  Duration replicant_expiry = 1h;
  Duration peer_timeout = kPeerTimeoutDefault;
  Rebalance rebalance = Rebalance::manual;
  Duration imbalance_after = 10min;
  uint32_t imbalance_connections_min = 1000;
  ClusterStore store;

  bool enabled() const { return !peers.empty() || role || discovers(); }
  /// Returns true if the node searches its cluster without a command.
  bool discovers() const { return !seeds.empty() || !dns.empty(); }
  bool runs_etcd() const { return role != ClusterRole::replicant && store.endpoints.empty(); }
  /// Returns `messages_bind` or its default; empty if `bind` is invalid or its port is too high.
  std::string messages_address() const;
  /// Returns `store.bind` or its default, like messages_address().
  std::string store_address() const;
};

struct ClusterPeer {
  std::string name;
  HostPort address;
};

/// Parses "[NAME@]HOST[:PORT]". Returns a message for the operator on failure.
std::expected<ClusterPeer, std::string> parse_cluster_peer(std::string_view text);

struct ClusterDns {
  std::string name;         // to look up
  uint16_t port = 0;        // 0: the name has SRV records
  std::string certificate;  // name that the certificates of the nodes behind it must have
};

/// Parses "HOST[:PORT]" or "_SERVICE._tcp.HOST". Returns a message for the operator on failure.
std::expected<ClusterDns, std::string> parse_cluster_dns(std::string_view text);

template <class Row>
class Table;
const Table<Cluster>& cluster_table();
const Table<ClusterStore>& cluster_store_table();

}  // namespace ph::settings

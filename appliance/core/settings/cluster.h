// Settings of [cluster]: the nodes that act as one broker, and the policy for nodes that are away.
#pragma once

#include <expected>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "core/settings/address.h"

namespace ph::settings {

inline constexpr uint32_t kClusterPeersMax = 63;    // besides this node: a set of nodes has 64 bits
inline constexpr uint32_t kClusterWorkersMax = 63;  // the hub takes the place of one worker

enum class AckPolicy : uint8_t { peer, local };
enum class AbsentSession : uint8_t { automatic, start_new, refuse };

struct Cluster {
  std::string name = "posthouse";
  std::string bind = "0.0.0.0:4370";
  std::string messages_bind;       // empty: see messages_address()
  std::vector<std::string> peers;  // see parse_cluster_peer(); may include this node
  AckPolicy ack_policy = AckPolicy::peer;
  AbsentSession absent_session = AbsentSession::automatic;
  Bytes spool_max = 1_GiB;

  bool enabled() const { return !peers.empty(); }
  /// Returns `messages_bind` or its default; empty if `bind` is invalid or its port is too high.
  std::string messages_address() const;
};

struct ClusterPeer {
  std::string name;
  HostPort address;
};

/// Parses "[NAME@]HOST[:PORT]". Returns a message for the operator on failure.
std::expected<ClusterPeer, std::string> parse_cluster_peer(std::string_view text);

template <class Row>
class Table;
const Table<Cluster>& cluster_table();

}  // namespace ph::settings

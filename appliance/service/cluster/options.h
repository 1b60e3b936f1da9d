// Options of a node in a cluster. They do not change while the process runs, except for Policy.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/ids.h"
#include "core/settings/cluster.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::cluster {

struct PeerOptions {
  std::string name;         // in its certificate
  port::Endpoint metadata;  // its HELLO contains the port for messages
  bool core = true;
  bool has_tables = true;
};

/// Leaves a spool only the limit of the disk. Sums with it do not overflow.
inline constexpr uint64_t kSpoolUnlimited = uint64_t{1} << 60;

struct Policy {
  bool waits_for_peers = true;  // PUBACK and PUBREC wait for the nodes of the subscribers
  settings::AbsentSession absent_session{};
  uint64_t spool_bytes_max = kSpoolUnlimited;  // for each peer
};

struct Options {
  std::string cluster_name;
  std::string node_name;
  std::string version;  // of the program
  NodeId node_id;
  port::Endpoint metadata;  // addresses to listen on
  port::Endpoint messages;
  /// Answers the frame INQUIRY. It runs on the hub's loop; any thread may call `reply`. Null: the frame is refused.
  std::function<void(const port::Peer& from, const std::string& request, const std::function<void(std::string)>& reply)>
      on_inquiry;
  std::vector<PeerOptions> peers;         // at most 63, without this node; peers[i] has the node number i + 1
  std::shared_ptr<port::TlsContext> tls;  // null only in tests
  Duration peer_timeout = settings::kPeerTimeoutDefault;
  Policy policy;
};

/// A shard, and the node that runs it.
struct ShardPlace {
  std::string name;
  std::string node;     // that has created the shard
  std::string host;     // empty: none at the moment
  std::string node_id;  // of `node` at that time; empty: any
  bool stand_in = false;
  bool replicated = false;
  Duration clock_shift{};       // of a stand-in: the clock of `node` minus that of `host`
  bool wants_replicas = false;  // even if none is in sync at the moment

  /// Returns whether `node` has lost its previous shard, and has not created this one yet.
  bool vacant() const { return host.empty() && !stand_in; }
  bool admits(ByteView id) const { return node_id.empty() || node_id == id; }
  bool operator==(const ShardPlace&) const = default;
};

/// Writes batches in the order of the calls, and runs `done` when one is durable.
using BatchWriter = std::function<void(port::WriteBatch batch, port::Task done)>;

/// The stored state of the shards at the start of a node.
struct ShardStart {
  std::string name;                // of the node's own shard
  bool replicated = false;         // another node may have it by now, so it waits for Hub::confirm()
  bool managed = false;            // the members come from Hub::set_members()
  std::vector<ShardPlace> listed;  // see Hub::set_shards()
  bool joins = false;              // the node has peers that only Hub::set_members() names
  BatchWriter write_locally;       // to the node's store, without a replica; on the event loop
};

}  // namespace ph::cluster

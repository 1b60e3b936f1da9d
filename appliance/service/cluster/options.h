// Options of a node in a cluster. They do not change while the process runs, except for Policy.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/ids.h"
#include "core/settings/cluster.h"
#include "port/network.h"

namespace ph::cluster {

struct PeerOptions {
  std::string name;         // in its certificate
  port::Endpoint metadata;  // its HELLO contains the port for messages
};

struct Policy {
  bool waits_for_peers = true;  // PUBACK and PUBREC wait for the nodes of the subscribers
  settings::AbsentSession absent_session{};
  uint64_t spool_bytes_max = uint64_t{1} << 30;  // for each peer
};

struct Options {
  std::string cluster_name;
  std::string node_name;
  std::string version;  // of the program
  NodeId node_id;
  port::Endpoint metadata;  // addresses to listen on
  port::Endpoint messages;
  std::vector<PeerOptions> peers;         // at most 63, without this node; peers[i] has the node number i + 1
  std::shared_ptr<port::TlsContext> tls;  // null only in tests
  Policy policy;
};

}  // namespace ph::cluster

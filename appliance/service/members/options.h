// The options of membership, and the parts of the node that it uses.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "core/members/records.h"
#include "core/settings/cluster.h"
#include "port/cluster_host.h"
#include "port/files.h"
#include "port/loop.h"
#include "port/peers.h"
#include "store/table/table_store.h"

namespace ph::members {

struct Options {
  settings::Cluster cluster;  // has passed the checks of the configuration
  std::string node_name;
  NodeId node_id;
  std::string data_dir;
  std::shared_ptr<port::TlsContext> tls;
};

/// All of them belong to the event plane's loop, and outlive the membership.
struct Ports {
  port::Loop& loop;
  port::Network& network;
  port::DiskQueue& disk;
  port::Files& files;
  port::ClusterHost& host;
  table::TableStore& tables;
};

/// The functions of the hub and of the engines.
struct Hooks {
  port::Peers* peers = nullptr;
  std::function<void(const std::vector<Member>& others)> set_members;
  /// Returns the IP address of the hub's connection to a node; empty: there is none.
  std::function<std::string(const std::string& node)> seen_host;
  /// Refuses clients until `stay`, and moves all sessions and spooled messages to other nodes.
  std::function<void(port::Task done)> drain;
  std::function<void()> stay;
  /// Returns true if no session waits for the return of this node.
  std::function<bool(const std::string& node)> failed_over;
  /// Returns the data that is lost without this node; if `alone`, also without all other cores. Errors: of the store.
  std::function<Result<Loss>(const std::string& node, bool alone)> loss_of;
  /// Returns the engine for the node's role. `socket` is that of its own etcd member, if it runs one.
  std::function<std::unique_ptr<port::TableEngine>(const port::Endpoint& socket)> make_engine;
};

}  // namespace ph::members

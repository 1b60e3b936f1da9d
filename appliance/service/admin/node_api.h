// The part of the HTTP API that describes the node.
//
// With EMQX's paths and field names:
//   GET /api/v5/nodes, /nodes/<node>, /nodes/<node>/stats, /nodes/<node>/metrics, /cluster
//   GET /api/v5/stats, /metrics            an array with this node; ?aggregate=true: the object alone
//   GET /api/v5/monitor_current, /monitor_current/nodes/<node>
//   GET /api/v5/listeners, /listeners/<id>
// This product's own, each a part of the status document (status.h):
//   GET /api/v5/status, /routes, /upstreams, /spool, /receiver, /audit
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <string>
#include <vector>

#include "core/session/counters.h"
#include "service/admin/status.h"
#include "service/http/router.h"

namespace ph::admin {

struct ListenerRow {
  std::string name;
  std::string type;  // "tcp", "ssl", "ws" or "wss"
  std::string bind;
  uint64_t connections = 0;
  uint64_t connections_max = 0;
};

/// Properties of the machine and the process.
struct MachineFacts {
  uint64_t memory_total = 0;
  uint64_t memory_used = 0;      // by the process
  std::array<double, 3> load{};  // averages of 1, 5 and 15 minutes
  uint64_t descriptors_max = 0;
};

class NodeApi {
 public:
  struct Parts {
    std::string node, site, version;
    std::function<Status()> status;
    std::function<session::Counters()> broker;  // all 0 without a broker
    std::function<std::vector<ListenerRow>()> listeners;
    std::function<MachineFacts()> machine;
    std::function<uint64_t()> uptime_seconds;
    std::function<std::optional<ClusterView>()> cluster = [] { return std::nullopt; };
  };
  explicit NodeApi(Parts parts) : parts_(std::move(parts)) {}

  /// Requires that this object outlives the router's requests.
  void add_routes(http::Router& router);
  /// Notes the maxima that /stats has, and the counters for the rates. Call it each second.
  void sample();

 private:
  using Maker = std::function<std::string(const http::ExchangePtr& exchange)>;
  void add_node_routes(http::Router& router);
  void add_numbers(http::Router& router, const std::string& name, std::vector<http::Property> members, Maker make);
  void add_monitor_routes(http::Router& router);
  void add_listener_routes(http::Router& router);
  void add_status_routes(http::Router& router);
  /// Adds a route below /nodes/<node>, with 404 for other nodes.
  void add_of_node(http::Router& router, const std::string& path, http::RouteHelp help, Maker make);
  /// Returns the cluster. A single node is a cluster with the name of its site.
  ClusterView cluster() const { return parts_.cluster().value_or(ClusterView{.name = parts_.site}); }
  std::string node_json() const;
  std::string stats_json();
  std::string metrics_json() const;

  const Parts parts_;
  session::Counters highest_;  // since the start
  struct Traffic {
    uint64_t second = 0;                 // of the uptime
    std::array<uint64_t, 3> messages{};  // received, sent, dropped
  };
  std::deque<Traffic> traffic_;  // of the last seconds
};

}  // namespace ph::admin

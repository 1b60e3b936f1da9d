// ClusterApi: lets the HTTP API of each node answer for the whole cluster (docs/cluster_api.md). Loop only.
//
// Handlers answer for their own node. This class runs before them, selects the nodes, and merges the responses:
//   ?node=NAME   any route, on this one node
//   ?node=*      any GET route, on all nodes; the responses are listed side by side
//   otherwise    as the table kClusterRules defines; routes without a rule run on this node
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "service/admin/api_forwarder.h"
#include "service/admin/page_ends.h"

namespace ph::admin {

/// Header of a partial response: the names of the missing nodes, separated by commas.
inline constexpr std::string_view kUnreachableField = "Posthouse-Unreachable";

class ClusterApi {
 public:
  /// For a change on one named node, which may wait for its disk.
  static constexpr Duration kChangeTimeout = 30s;

  /// Requires that this object outlives the router's requests.
  ClusterApi(http::Router& router, const ApiForwarder& forwarder);

 private:
  void dispatch(const http::Route& route, const http::ExchangePtr& exchange);
  /// `fall_back`: if the node does not answer, the handler of this node does.
  void run_on(const std::string& node, const http::Route& route, const http::ExchangePtr& exchange,
              bool fall_back = false) const;

  const ApiForwarder& forwarder_;
  std::map<const http::Route*, PageEnds> ends_;
};

}  // namespace ph::admin

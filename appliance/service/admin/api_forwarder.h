// ApiForwarder: runs requests of the HTTP API on any node of the cluster, with the role of their caller. Loop only.
//
// The node that receives a request from a client authenticates it. The other node gets role and name of the caller, but
// no credentials, checks the role against its own route, and answers for itself alone, so no request is forwarded
// twice. The role `owner` does not leave its node. Responses in parts, such as traces, are not forwarded.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/time.h"
#include "service/http/router.h"

namespace ph::port {
class Peers;
}

namespace ph::admin {

struct NodeResponse {
  std::string node;
  http::Response response;
  bool reached = true;  // false: `response` is 504 NODE_UNREACHABLE; the node may have run the request
};

class ApiForwarder {
 public:
  /// Leaves time to respond within 2 s.
  static constexpr Duration kTimeout = 1800ms;
  using Done = std::function<void(std::vector<NodeResponse> responses)>;

  /// `peers`: null without a cluster. Destroy the forwarder after the loop has stopped.
  ApiForwarder(std::string self, const http::Router& router, port::Peers* peers);

  const std::string& self() const { return self_; }
  /// Returns the name of this node, then those of all others.
  std::vector<std::string> nodes() const;

  /// Runs the request on the nodes in parallel, and calls `done` once, now or later, with their responses in the same
  /// order. `timeout` does not apply to this node. Requires at least one node.
  void ask(const std::vector<std::string>& nodes, const http::Request& request, const http::Caller& caller, Done done,
           Duration timeout = kTimeout) const;

 private:
  const std::string self_;
  const http::Router& router_;
  port::Peers* const peers_;
};

}  // namespace ph::admin

// ConsumerApi: joins the parts of service/consumers with a running node, and serves the socket for the SSH keys of
// [[system.consumer]]. Event plane's loop; destroy it after the loop has stopped.
//
// The forced command of such a key runs as the user `consumer`, who has no other access to the node. Each user can
// connect to the socket, but only this one, root and the user of the node are admitted. The field
// settings::kConsumerField names the table, and the caller gets its categories.
#pragma once

#include <memory>
#include <string>

#include "daemon/lazy_jobs.h"
#include "node/assembly.h"
#include "service/http/server.h"

namespace ph::consumers {
struct ReplayQueue;
struct ReplayTarget;
}  // namespace ph::consumers

namespace ph {

class ConsumerApi {
 public:
  /// Adds the routes. The referenced objects outlive this one.
  ConsumerApi(const node::Ports& ports, const node::Assembly& assembly, http::Router& router);
  ~ConsumerApi();

  /// Opens the socket if the settings need it. It then stays open, because callers are checked against the settings in
  /// use. Errors: net.*.
  Result<> serve(const settings::Settings& settings);
  const http::Server* server() const { return server_.get(); }  // null: no socket is open

 private:
  struct Parts;

  http::Caller identify(const http::Request& request, const port::Peer& peer) const;
  Result<consumers::ReplayQueue> replay_queue(const consumers::ReplayTarget& to) const;

  const node::Ports& ports_;
  const node::Assembly& assembly_;
  const http::Router& router_;
  std::unique_ptr<Parts> parts_;
  std::unique_ptr<http::Server> server_;
};

}  // namespace ph

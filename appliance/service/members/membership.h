// Membership: brings this node into its cluster and out of it (docs/membership.md). It gives the hub its peers, runs
// the etcd member of a core, and attaches the tables to their engine. Event plane's loop.
//
// Life: open() before the hub, which begins with others(); then start(). Destroy it after the loop has stopped, and
// before the hub.
#pragma once

#include "port/membership.h"
#include "service/members/options.h"

namespace ph::members {

class Membership : public port::Membership {
 public:
  /// Errors: file.*, members.*
  static Result<std::unique_ptr<Membership>> open(Options options, const Ports& ports);

  /// Returns the peers of the hub; nullopt if they are those of cluster.peers.
  virtual std::optional<std::vector<Member>> others() const = 0;
  virtual void start(Hooks hooks) = 0;
  virtual void set_replicant_expiry(Duration expiry) = 0;
  /// Answers the frame INQUIRY, now or later.
  virtual void answer(const port::Peer& from, ByteView request, std::function<void(std::string)> reply) = 0;
  /// Begins to end the etcd member. stopped() returns true after one second at most.
  virtual void stop() = 0;
  virtual bool stopped() const = 0;
};

}  // namespace ph::members

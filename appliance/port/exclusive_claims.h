// ExclusiveClaims: decides which session of a cluster has an exclusive filter. The broker decides among the sessions of
// its own node first.
//
// Threads: any, but one thread makes all calls for one filter. Callbacks run later on the event plane's loop.
#pragma once

#include <functional>
#include <string>

namespace ph::port {

class ExclusiveClaims {
 public:
  using Granted = std::move_only_function<void(bool granted)>;

  virtual ~ExclusiveClaims() = default;
  /// Asks for the filter on behalf of the session with this key. `done` runs once, within seconds. Call hold() or
  /// release() afterwards, also after a refusal. `user` is the name under which quotas count the session.
  virtual void request(std::string filter, std::string session, std::string user, Granted done) = 0;
  /// Reports that a session of this node has the subscription. `revoke` runs, possibly several times, if the cluster
  /// has given the filter to another session.
  virtual void hold(std::string filter, std::string session, std::string user, std::function<void()> revoke) = 0;
  /// Reports that no session of this node has the filter. `moves`: the session keeps it on another node.
  virtual void release(std::string filter, bool moves) = 0;
};

}  // namespace ph::port

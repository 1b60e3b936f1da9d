// MemberLoads: judges whether this worker's members of shared groups keep up, and announces each change to the workers
// and nodes that select members (docs/shared.md). It watches only sessions for which messages may wait.
#pragma once

#include <map>

#include "service/broker/route_replica.h"

namespace ph::broker {

class MemberLoads {
 public:
  MemberLoads(WorkerContext& context, RouteReplica& routes) : context_(context), routes_(routes) {}

  /// Call when a session has got a message of a group or is offline, and when a `watched` one may have made progress.
  void update(Client& client);
  /// Call when the connection has ended, and before the session leaves the worker.
  void forget(Client& client);
  /// Call regularly. Returns the sessions whose messages other members should take.
  std::vector<Client*> tick();
  /// Returns the session if that still holds for it; else null.
  Client* find_lagging(uint64_t uid) const;

 private:
  struct Watch {
    Client* client = nullptr;
    Instant blocked_at;  // since when each new message has had to wait
    Instant progress_at;
    uint32_t progress = 0;
  };

  topics::MemberState judge(Watch& watch) const;
  bool lags(const Client& client) const;
  void set_load(Client& client, topics::MemberState load);

  WorkerContext& context_;
  RouteReplica& routes_;
  std::map<uint64_t, Watch> watches_;  // by uid
};

}  // namespace ph::broker

// LostQueues: keeps the queues of an unreachable former manager from stopping the other targets, by dropping their
// oldest events (core/fleet/docs/takeover.md). The drops count as those of the target. Event plane's loop.
//
// A link keeps the events that it has pulled until they are acknowledged. So before the first drop, the event plane
// opens again without sources for that link, and once more when the link has connected.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "node/event_plane.h"

namespace ph::node {

class LostQueues {
 public:
  /// An upstream counts as lost after this time without a connection.
  static constexpr Duration kLostAfter = 10s;

  struct Policy {
    std::vector<std::string> upstreams;  // to the former managers
    std::string successor;               // the upstream to the present one
    bool keeps = true;                   // false: events that the successor gets too are dropped at once
  };
  /// The arguments outlive this object.
  LostQueues(EventPlane& events, Storage& storage, const Ports& ports);

  /// Call it once a second.
  void tick(Policy policy);
  /// Call it before the node ends.
  void stop() { stopped_ = true; }

 private:
  void take_sources(bool open);
  std::vector<port::EventSource*> sources_of(const std::vector<std::string>& upstreams) const;
  uint64_t bytes_max(const std::vector<port::EventSource*>& lost) const;
  bool must_drop(const port::EventSource& source, uint64_t bytes_max) const;
  void drop_soon();
  void drop();

  EventPlane& events_;
  Storage& storage_;
  const Ports& ports_;
  Policy policy_;
  std::map<std::string, Instant> connected_at_;
  std::vector<port::EventSource*> taken_;  // from the abandoned upstreams
  bool stopped_ = false;
  const std::unique_ptr<port::Timer> timer_;
  const std::shared_ptr<void> watch_;
};

}  // namespace ph::node

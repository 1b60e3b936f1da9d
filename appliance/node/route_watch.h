// RouteWatch: the counters of each route and target, with the estimates that need earlier values: the time until a
// queue is empty, and the duration of a stall. Event plane's loop.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "node/assembly.h"
#include "service/admin/drain.h"
#include "service/admin/stall.h"
#include "service/admin/status.h"

namespace ph::node {

class RouteWatch {
 public:
  static constexpr Duration kInterval = 2s;

  RouteWatch(const Assembly& assembly, const Ports& ports) : assembly_(assembly), ports_(ports) {}

  /// Notes the present counters. Call it each kInterval.
  void sample();
  /// Returns one row for each route and target, independent of the origin of the events.
  std::vector<admin::RouteRow> rows() const;

  struct Stalled {
    std::string route;
    std::string target;
    Duration lasting;
  };
  /// Returns the targets for which events wait, and that have delivered none for at least `least`.
  std::vector<Stalled> stalled(Duration least) const;

 private:
  struct Watch {
    admin::Drain drain;
    admin::Stall stall;
  };
  const Assembly& assembly_;
  const Ports& ports_;
  std::map<std::pair<std::string, std::string>, Watch> watches_;  // by route and target
};

/// Returns why receivers accept no events: "dc1:3706: connection refused; paused: quota exceeded at dc2".
std::string reasons_of(const relay::UpstreamStatus& upstream);
/// Returns why a target accepts no events; empty: the cause is unknown.
std::string cause_of_stall(const EventPlane& events, const std::string& target);

}  // namespace ph::node

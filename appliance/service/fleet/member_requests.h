// MemberRequests: passes the requests of the fleet agent and of the gateways behind this node to fleet.upstream, and
// serves the node's own state. Event plane's loop.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "base/rate.h"
#include "service/fleet/member.h"
#include "service/fleet/metrics.h"
#include "service/fleet/update_cache.h"
#include "service/http/router.h"

namespace ph::fleet {

class MemberRequests {
 public:
  MemberRequests(MemberHost& host, Member& member, const Jobs& jobs, std::function<UpdateFiles()> update_files,
                 RequestNumbers& numbers);

  /// Call it at the start, and after each change of the settings.
  void configure() { agent_heard_ = loop_.now(); }
  /// Passes on the request of another node.
  void relay(link::Ask ask, link::OnAnswer done);
  void add_routes(http::Router& router);
  void add_alarms(std::vector<admin::Alarm>& to) const;

 private:
  const settings::Fleet& options() const { return host_.options(); }
  void send_paced(link::Ask ask, link::OnAnswer done);
  void release_paced();
  void serve_agent(const http::ExchangePtr& exchange);
  std::string status_document() const;

  MemberHost& host_;
  Member& member_;
  port::Loop& loop_;
  RequestNumbers& numbers_;
  UpdateCache cache_;

  std::deque<std::pair<link::Ask, link::OnAnswer>> paced_;  // pieces of updates that wait for upstream.rate
  RateBucket rate_;
  std::unique_ptr<port::Timer> rate_timer_;

  Progress progress_;  // the last report of the agent
  Instant agent_heard_{};
};

}  // namespace ph::fleet

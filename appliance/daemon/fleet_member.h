// FleetMember: the side of a node that has a fleet.upstream. It asks the manager for renewals and revocations, and
// passes on the requests of the fleet agent and of the gateways behind this node. Event plane's loop.
//
// The file fleet/revoked has a version byte, and then the fingerprints of the revoked keys.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "base/rate.h"
#include "daemon/gateway_certificate.h"
#include "service/admin/status.h"
#include "service/fleet/update_cache.h"
#include "service/http/router.h"

namespace ph {

class FleetMember {
 public:
  explicit FleetMember(const FleetParts& parts);

  /// Reads the stored revocations. Errors: file.*, fleet.bad_revocations.
  Result<> load();
  /// Call it at the start, and after each change of the settings.
  void configure();
  /// Call it once a second.
  void tick();
  /// Passes on the request of another node.
  void relay(link::Ask ask, link::OnAnswer done);
  void add_routes(http::Router& router);
  void add_alarms(std::vector<admin::Alarm>& to) const;

 private:
  const settings::Fleet& options() const { return parts_.in_use().fleet; }
  link::Ask own(link::Ask::Kind kind, std::string body) const {
    return {.kind = kind, .origin = parts_.in_use().node.name, .body = std::move(body)};
  }
  void send(link::Ask ask, link::OnAnswer done, bool alone = false);
  void send_paced(link::Ask ask, link::OnAnswer done);
  void release_paced();
  void take_standing(const link::Answer& answer);
  void fetch_revocations(const std::shared_ptr<fleet::Document>& list);
  void store_revocations(const fleet::Document& list);
  void end_contact(const std::string& trouble, Duration pause);
  void serve_agent(const http::ExchangePtr& exchange);
  std::string status_document() const;

  const FleetParts parts_;
  port::Loop& loop_;
  GatewayCertificate certificate_;
  fleet::UpdateCache cache_;

  std::deque<std::pair<link::Ask, link::OnAnswer>> paced_;  // pieces of updates that wait for upstream.rate
  RateBucket rate_;
  std::unique_ptr<port::Timer> rate_timer_;

  bool asking_ = false;
  Instant due_{};
  std::optional<WallTime> contact_;
  std::string trouble_;  // of the last attempt
  Instant trouble_since_{};
  std::string stored_revocations_;  // digest at the manager

  fleet::Progress progress_;  // the last report of the agent
  Instant agent_heard_{};
};

}  // namespace ph

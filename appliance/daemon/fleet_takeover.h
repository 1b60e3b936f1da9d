// FleetTakeover: joins the succession of managers (service/fleet/succession.h) and the copy of their rows with the
// links, the broker and the queues of this process. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "daemon/fleet_parts.h"
#include "node/lost_queues.h"
#include "service/fleet/standby_copy.h"
#include "service/http/router.h"

namespace ph {

class FleetTakeover final : public fleet::SuccessionHost {
 public:
  /// The constructor does not call `seal`. `on_change` runs when the manager has changed.
  FleetTakeover(const node::Assembly& assembly, const node::Ports& ports, const TlsContexts& tls,
                const fleet::Jobs& jobs, fleet::StandbyCopy::Seal seal, std::function<void()> on_change);

  fleet::Succession& succession() { return succession_; }
  /// Call it at the start, and after each change of the settings.
  void configure();
  /// Returns false, and does not call `done`, for a request that the manager or a relay must handle.
  bool serve(const link::Ask& ask, const link::OnAnswer& done);
  /// Call it once a second.
  void tick();
  void stop() { lost_.stop(); }
  /// Returns the options of the registry. A datacenter without watches has those of the last manager.
  fleet::Options list_options() const;
  /// Replaces the addresses of the former manager by those of the takeover.
  std::vector<std::string> present_addresses(std::vector<std::string> addresses) const;
  void add_routes(http::Router& router, const fleet::Revocations& revocations);
  void add_alarms(std::vector<admin::Alarm>& to) const { copy_.add_alarms(to); }

  // fleet::SuccessionHost
  const settings::Settings& in_use() const override { return *assembly_.settings(); }
  bool is_here(const std::string& name) const override;
  bool connected(const std::string& upstream) const override;
  std::vector<std::string> copied_from() const override { return copy_.mark().addresses; }
  void ask(const fleet::Path& path, link::Ask ask, fleet::Way way, link::OnAnswer done) override;
  void followed() override;

 private:
  bool is_from_former_manager(const link::Ask& ask) const;
  relay::Upstream* link_named(const std::string& upstream) const;
  relay::Requester* requester(const fleet::Path& path);
  fleet::ManagerRow own_row() const;
  void redirect_commands() const;

  const node::Assembly& assembly_;
  const node::Ports& ports_;
  const TlsContexts& tls_;
  table::TableStore& tables_;
  const std::function<void()> on_change_;
  fleet::Succession succession_;
  fleet::CopySource source_;
  fleet::StandbyCopy copy_;
  node::LostQueues lost_;
  std::map<fleet::Path, std::unique_ptr<relay::Requester>> direct_;  // to the manager, or to the former one
  std::shared_ptr<void> reloads_, managers_;                         // handles of watches
};

}  // namespace ph

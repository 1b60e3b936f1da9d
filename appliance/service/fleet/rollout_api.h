// The routes of the API for rollouts and their update files.
#pragma once

#include <functional>
#include <string>

#include "core/fleet/registry.h"
#include "core/settings/fleet_settings.h"
#include "service/fleet/jobs.h"
#include "service/fleet/records.h"
#include "service/fleet/update_files.h"
#include "service/http/router.h"

namespace ph::fleet {

inline constexpr const char* kRolloutsPath = "/api/v5/fleet/rollouts";
inline constexpr const char* kPreviewPath = "/api/v5/fleet/preview";
inline constexpr const char* kGatewayKeysPath = "/api/v5/fleet/keys";
inline constexpr const char* kUpdatesPath = "/api/v5/fleet/updates";
inline constexpr size_t kUploadPieceMax = 8UL * 1024 * 1024;

/// Returns a function that accepts the signatures of fleet.keys.
Verify plan_verifier(const port::Crypto& crypto, const std::vector<std::string>& keys);

/// The referenced objects outlive the router's requests.
struct RolloutApi {
  table::TableStore& tables;
  const Registry& registry;
  const port::Crypto& crypto;
  Jobs jobs;
  std::function<const settings::Fleet&()> settings;
  std::function<UpdateFiles()> updates;
  /// Returns receiver.peer.topics of this node for a gateway; empty: all.
  std::function<std::vector<std::string>(const std::string& name)> granted_topics;
};
void add_rollout_routes(http::Router& router, const RolloutApi& api);

/// Returns the list as a table for a terminal. Errors: admin.malformed.
Result<std::string> places_text(std::string_view document);

}  // namespace ph::fleet

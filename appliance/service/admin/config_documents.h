// The responses of the API for the configuration (config_api.h), as JSON text. None contains a secret.
#pragma once

#include <string>
#include <vector>

#include "core/settings/parse.h"
#include "service/config/coordinator.h"
#include "service/http/router.h"

namespace ph::admin {

/// Ends the stored origin of a rollback. The history has it only in `detail`, because programs compare `origin`.
inline constexpr const char* kWithoutRemoved = " without removed credentials";

/// A text of the operator, compared with the configuration in use.
struct ConfigEdit {
  settings::Outcome outcome;
  // Only if the text is a valid configuration:
  std::string text;  // with its secrets
  std::string keys;  // its cluster keys
  std::vector<std::string> changed, node_keys;
  bool as_file = false;
  config::NodeStates nodes;  // that have checked it
};

/// The effect of a rollback. The preview and the rollback itself both come from it.
struct RollbackPlan {
  uint64_t revision = 0;
  std::string keys;                  // of the overlay
  std::string text;                  // the whole configuration, with its secrets
  std::vector<std::string> changed;  // settings that differ from those in use
  std::vector<std::string> kept;     // removed credentials, which do not return
};

std::string config_schema_json();
std::string config_in_use_json(const table::TableStore& tables, const config::Target& target,
                               const config::Applier& applier);
std::string config_history_json(const config::Applier& applier);
std::string revision_json(const RollbackPlan& plan);
/// `nodes` is null if nothing has changed. `kept`: of a RollbackPlan.
std::string change_outcome_json(const config::Applier& applier, const config::NodeStates* nodes,
                                const std::vector<std::string>& kept);
std::string verdict_json(const ConfigEdit& edit);
std::string review_json(const ConfigEdit& edit);

/// The descriptions of these documents, in their order.
struct ConfigFields {
  std::vector<http::Property> schema, in_use, history, revision, outcome, verdict, review;
};
ConfigFields config_fields();

}  // namespace ph::admin

#include "service/upgrade/upgrade_api.h"

#include <boost/json.hpp>

#include "base/log.h"
#include "service/admin/error_json.h"

namespace ph::upgrade {
namespace {

std::string states_document(const LevelCoordinator::States& members) {
  boost::json::array rows;
  for (const MemberState& member : members)
    rows.push_back(boost::json::object{{"node", member.node},
                                       {"level", member.level},
                                       {"program_level", member.program_level},
                                       {"obstacle", member.obstacle}});
  return boost::json::serialize(boost::json::object{{"data", std::move(rows)}});
}

void finalize(LevelCoordinator& coordinator, const http::ExchangePtr& exchange) {
  // A body such as {"dry_run": true} must not start a step that cannot be undone.
  if (!exchange->body().empty() && exchange->body() != "{}")
    return admin::refuse_request(exchange, "this request has no body");
  coordinator.finalize([exchange](const Result<LevelCoordinator::States>& members) {
    if (members) {
      log_info("upgrade_finalized", {{"level", level_name(kCurrentLevel)}, {"by", exchange->caller().name}});
      return exchange->respond(200, states_document(*members));
    }
    const bool refused = members.error().code == errors::refused;
    exchange->respond(refused ? 409 : 503,
                      admin::error_json(refused ? "CONFLICT" : "INCOMPLETE", members.error().detail));
  });
}

}  // namespace

void add_routes(http::Router& router, LevelCoordinator& coordinator) {
  const std::vector<http::Property> response{
      {"data",
       "array",
       "This node, or all members of its cluster.",
       {{"node", "string", ""},
        {"level", "string", "The oldest release that can read its data. Empty if the node does not answer."},
        {"program_level", "string", "The highest level that its program has."},
        {"obstacle", "string", "The reason why it cannot finalize now. Empty if there is none."}}}};
  router.get(
      kUpgradePath,
      [&coordinator](const http::ExchangePtr& exchange) {
        coordinator.collect([exchange](const auto& members) { exchange->respond(200, states_document(members)); });
      },
      {.summary = "Returns the data level of each member of the cluster.", .response = response});
  router.add({"POST",
              kFinalizePath,
              http::Role::administrator,
              [&coordinator](const http::ExchangePtr& exchange) { finalize(coordinator, exchange); },
              {.summary = "Raises the data level of all members. Older releases cannot open their data afterwards.",
               .response = response}});
}

}  // namespace ph::upgrade

#include "service/admin/health_api.h"

#include <boost/json.hpp>

#include "service/admin/error_json.h"
#include "service/admin/json_text.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::ExchangePtr;
using http::Role;

http::Response health_text(std::string body, bool ready) {
  return {.status = ready ? 200 : 503, .body = std::move(body), .fields = {{"Content-Type", "text/plain"}}};
}

}  // namespace

void add_health_routes(http::Router& router, Health health) {
  const std::vector<http::Property> status = {{"status", "string", ""}};
  router.add({"GET",
              "/livez",
              Role::anyone,
              [](const ExchangePtr& e) { e->respond(200, R"({"status":"alive"})"); },
              {.summary = "Responds while the node runs.", .response = status}});
  const auto availability = [phase = health.phase](const ExchangePtr& e) {
    const Phase now = phase();
    if (now == Phase::ready) return e->respond(200, R"({"status":"ready"})");
    e->respond(503, now == Phase::starting ? error_json("STARTING", "the node waits for the routes of its cluster")
                                           : error_json("STOPPING", "the node stops"));
  };
  for (const char* path : {"/readyz", "/api/v5/load_rebalance/availability_check"})
    router.add({"GET",
                path,
                Role::anyone,
                availability,
                {.summary = "Responds with 503 while the node starts or stops.", .response = status}});
  router.add({"GET",
              "/status",
              Role::anyone,
              [health = std::move(health)](const ExchangePtr& e) {
                const Phase phase = health.phase();
                const bool ready = phase == Phase::ready, starts = phase == Phase::starting;
                const std::string* const format = e->query().find("format");
                if (!format || *format != "json")
                  return e->respond(health_text("Node " + health.node() +
                                                    (ready    ? " is started\n"
                                                     : starts ? " starts\n"
                                                              : " stops\n"),
                                                ready));
                e->respond(ready ? 200 : 503,
                           json_text(json::object{{"node_name", health.node()},
                                                  {"broker_status", ready    ? "started"
                                                                    : starts ? "starting"
                                                                             : "stopped"},
                                                  {"app_status", ready ? "running" : "not_running"}}));
              },
              {.summary = "Returns the name of the node as text; 503 while the node starts or stops.",
               .query = {{"format", "string", "\"text\" (default) or \"json\"."}},
               .shape = http::Shape::text}});
}

}  // namespace ph::admin

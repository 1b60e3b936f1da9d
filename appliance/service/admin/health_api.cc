#include "service/admin/health_api.h"

#include <boost/json.hpp>

#include "service/admin/error_json.h"
#include "service/admin/json_text.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::ExchangePtr;
using http::Role;

struct PhaseTexts {
  const char *code, *message, *sentence, *broker_status;
};

const PhaseTexts& texts_of(Phase phase) {
  static constexpr PhaseTexts kTexts[] = {
      {"STARTING", "the node waits for the routes of its cluster", " starts\n", "starting"},
      {"", "", " is started\n", "started"},
      {"NODE_EVACUATING", "the node moves its clients to other nodes", " is evacuating\n", "evacuating"},
      {"STOPPING", "the node stops", " stops\n", "stopped"}};
  return kTexts[static_cast<size_t>(phase)];
}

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
    e->respond(503, error_json(texts_of(now).code, texts_of(now).message));
  };
  for (const char* path : {"/readyz", "/api/v5/load_rebalance/availability_check"})
    router.add({"GET",
                path,
                Role::anyone,
                availability,
                {.summary = "Responds with 503 while the node starts, evicts clients or stops.", .response = status}});
  router.add({"GET",
              "/status",
              Role::anyone,
              [health = std::move(health)](const ExchangePtr& e) {
                const Phase phase = health.phase();
                const bool ready = phase == Phase::ready;
                const std::string* const format = e->query().find("format");
                if (!format || *format != "json")
                  return e->respond(health_text("Node " + health.node() + texts_of(phase).sentence, ready));
                e->respond(ready ? 200 : 503,
                           json_text(json::object{{"node_name", health.node()},
                                                  {"broker_status", texts_of(phase).broker_status},
                                                  {"app_status", ready ? "running" : "not_running"}}));
              },
              {.summary = "Returns the name of the node as text; 503 while the node starts, evicts clients or stops.",
               .query = {{"format", "string", "\"text\" (default) or \"json\"."}},
               .shape = http::Shape::text}});
}

}  // namespace ph::admin

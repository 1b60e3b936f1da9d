#include "service/admin/health_api.h"

#include <gtest/gtest.h>

#include "support/api_fixture.h"

namespace ph::admin {
namespace {

TEST(HealthApi, answers_with_503_while_the_node_starts_or_stops) {
  Phase phase = Phase::ready;
  http::Router router;
  add_health_routes(router,
                    {[] { return std::string("gw"); }, [&] { return phase; }, [] { return std::string("{}"); }});
  EXPECT_EQ(ask(router, "GET", "/livez", ""), R"(200 {"status":"alive"})");
  EXPECT_EQ(ask(router, "GET", "/readyz", ""), R"(200 {"status":"ready"})");
  EXPECT_EQ(ask(router, "GET", "/status", ""), "200 Node gw is started\n");
  EXPECT_EQ(ask(router, "GET", "/status?format=json", ""),
            R"(200 {"node_name":"gw","broker_status":"started","app_status":"running"})");
  EXPECT_EQ(ask(router, "GET", "/api/v5/load_rebalance/availability_check", "").substr(0, 3), "200");
  phase = Phase::starting;
  EXPECT_EQ(ask(router, "GET", "/api/v5/load_rebalance/availability_check", "").substr(0, 3), "503");
  EXPECT_EQ(ask(router, "GET", "/status", ""), "503 Node gw starts\nIt waits for the routes of its cluster\n");
  phase = Phase::journal_failed;
  EXPECT_EQ(ask(router, "GET", "/status", ""), "503 Node gw cannot write its journal\n");
  EXPECT_TRUE(
      ask(router, "GET", "/status?format=json", "").contains(R"("reason":"the node cannot write its journal")"));
  EXPECT_TRUE(ask(router, "GET", "/readyz", "").contains("JOURNAL_FAILED"));
  phase = Phase::stopping;
  EXPECT_EQ(ask(router, "GET", "/livez", "").substr(0, 3), "200");
  EXPECT_EQ(ask(router, "GET", "/readyz", "").substr(0, 3), "503");
  EXPECT_EQ(ask(router, "GET", "/status", ""), "503 Node gw stops\n");
  for (const http::Route& route : router.routes()) EXPECT_EQ(route.role, http::Role::anyone) << route.path;
}

}  // namespace
}  // namespace ph::admin

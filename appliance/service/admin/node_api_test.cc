#include "service/admin/node_api.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "support/api_fixture.h"

namespace ph::admin {
namespace {

using testing::HasSubstr;
using testing::StartsWith;

struct NodeApiTest : testing::Test {
  NodeApiTest() { api.add_routes(router); }
  std::string ask(const std::string& target) { return admin::ask(router, "GET", "/api/v5/" + target, ""); }

  Status status{.node = "gw", .routes = {{"all", "dc", {.in = 3, .delivered = 2, .queued = 1}, {}}}};
  session::Counters counters;
  NodeApi api{{"gw", "site", "1.2", [this] { return status; }, [this] { return counters; },
               [] { return std::vector<ListenerRow>{{"default", "tcp", "0.0.0.0:1883", 2, 100}}; },
               [] { return MachineFacts{1ull << 30, 1ull << 20, {0.5, 1, 2}, 1024}; }, [] { return 7u; }}};
  http::Router router;
};

TEST_F(NodeApiTest, has_the_names_that_programs_for_emqx_read) {
  counters.sessions = 5;
  counters.clients = 2;
  counters.messages_in = 9;
  counters.dropped_expired = 1;
  EXPECT_THAT(ask("nodes"), StartsWith(R"(200 [{"node":"gw","node_status":"running")"));
  EXPECT_THAT(ask("nodes/gw"),
              HasSubstr(R"("uptime":7000,"connections":5,"live_connections":2,"memory_total":"1.00G")"));
  EXPECT_THAT(ask("nodes/other"), StartsWith("404"));
  EXPECT_THAT(ask("stats"), StartsWith("200 [{"));
  EXPECT_THAT(ask("stats?aggregate=true"), StartsWith("200 {"));
  counters.clients = 1;
  EXPECT_THAT(ask("nodes/gw/stats"), HasSubstr(R"("live_connections.count":1,"live_connections.max":2)"));
  EXPECT_THAT(ask("metrics"), HasSubstr(R"("messages.dropped":1,)"));
  EXPECT_THAT(ask("nodes/gw/metrics"), HasSubstr(R"("messages.received":9,)"));
  EXPECT_EQ(ask("cluster"), R"(200 {"name":"site","nodes":["gw"],"self":"gw"})");
  EXPECT_THAT(ask("listeners"), HasSubstr(R"("id":"tcp:default","type":"tcp","name":"default","bind":"0.0.0.0:1883")"));
  EXPECT_THAT(ask("listeners/tcp:default"),
              HasSubstr(R"("status":{"running":true,"current_connections":2,"max_connections":100})"));
  EXPECT_THAT(ask("listeners/tcp:other"), StartsWith("404"));
}

TEST_F(NodeApiTest, serves_the_parts_of_the_status_document) {
  EXPECT_THAT(ask("status"), StartsWith(R"(200 {"node":"gw")"));
  EXPECT_THAT(ask("routes"), StartsWith(R"(200 {"data":[{"route":"all","target":"dc","in":3,"delivered":2)"));
  EXPECT_EQ(ask("upstreams?limit=10"), R"(200 {"data":[],"meta":{"count":0,"hasnext":false,"limit":10,"page":1}})");
  EXPECT_EQ(ask("receiver"), "200 {}");
  EXPECT_THAT(ask("audit"), StartsWith(R"(200 {"sound":true)"));
  status.routes[0].counters.in = 4;
  EXPECT_THAT(ask("audit"), StartsWith(R"(200 {"sound":false)"));
}

TEST_F(NodeApiTest, cuts_lists_in_memory_into_pages) {
  for (const char* name : {"b", "c"}) status.routes.push_back({name, "dc", {}, {}});
  const std::string page = ask("routes?limit=2&page=2");
  EXPECT_THAT(page, StartsWith(R"(200 {"data":[{"route":"c")"));
  EXPECT_THAT(page, HasSubstr(R"("meta":{"count":3,"hasnext":false,"limit":2,"page":2})"));
  EXPECT_THAT(ask("routes?limit=2"), HasSubstr(R"("hasnext":true)"));
  EXPECT_THAT(ask("routes?limit=2&page=9"), HasSubstr(R"("data":[])"));
}

}  // namespace
}  // namespace ph::admin

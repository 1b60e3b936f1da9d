#include "service/admin/clients_api.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "service/admin/list_page.h"
#include "support/api_fixture.h"

namespace ph::admin {
namespace {

using port::SessionChoice;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

/// Answers each question with prepared rows, and records the question.
struct Api final : port::SessionDirectory {
  void sessions(const SessionChoice& choice, const port::ListPage& wanted,
                std::function<void(port::SessionList)> answer) override {
    asked.push_back(choice);
    page = wanted;
    if (slow) return waiting.push_back(std::move(answer));
    answer(list);
  }
  void subscriptions(const port::SubscriptionChoice& choice, const port::ListPage& wanted,
                     std::function<void(port::SubscriptionList)> answer) override {
    asked_subscriptions = choice;
    page = wanted;
    answer(subscription_list);
  }
  void remove(const SessionChoice& choice, std::function<void(uint64_t removed)> answer) override {
    asked.push_back(choice);
    answer(removed);
  }

  void disconnect(const std::string& client_id, std::function<void(uint64_t closed)> answer) override {
    asked.push_back({{client_id}, {}, {}});
    answer(removed);
  }
  void change_subscriptions(const std::string&, std::vector<port::SubscriptionChange>,
                            std::function<void(std::optional<uint8_t>)> answer) override {
    answer(std::nullopt);
  }

  bool slow = false;
  std::vector<std::function<void(port::SessionList)>> waiting;
  std::vector<SessionChoice> asked;
  port::SubscriptionChoice asked_subscriptions;
  port::ListPage page;
  port::SessionList list;
  port::SubscriptionList subscription_list;
  uint64_t removed = 0;
  ClientsApi api{*this, "gw"};
  http::Router router;
  int status = 0;
  std::string body;
  Api() { api.add_routes(router); }
  void ask(const std::string& method, const std::string& target, const std::string& request = "") {
    const std::string response = admin::ask(router, method, target, request);
    status = std::stoi(response);
    body = response.substr(4);
  }
};

TEST(ClientsApi, lists_what_the_command_line_asks_for) {
  Api a;
  a.list.count = 3;
  a.list.more = true;
  a.list.rows.push_back({"c/1\x1b", "u", "", "10.0.0.1", false, WallTime{}, 60, 1, 2, 0});
  a.ask("GET", clients_target({{"c/1", "b&b"}, "u %+", "10.0.0.0/8"}, 7));
  ASSERT_EQ(a.status, 200) << a.body;
  ASSERT_EQ(a.asked.size(), 1U);
  EXPECT_THAT(a.asked[0].client_ids, ElementsAre("c/1", "b&b"));
  EXPECT_EQ(a.asked[0].username, "u %+");
  EXPECT_EQ(a.asked[0].address, "10.0.0.0/8");
  EXPECT_EQ(a.page.rows_max, 7U);
  EXPECT_THAT(a.body, HasSubstr(R"("meta":{"limit":7,"hasnext":true,"page":1,"count":3,"cursor":")"));
  EXPECT_THAT(a.body, HasSubstr(R"("mountpoint":null)"));
  const auto text = clients_text(a.body);
  ASSERT_TRUE(text);
  EXPECT_THAT(*text, HasSubstr("c/1\\x1b"));
  a.ask("GET", "/api/v5/clientsx");
  EXPECT_EQ(a.status, 404);
}

TEST(ClientsApi, continues_a_list_at_the_cursor_or_by_the_number_of_the_page) {
  Api a;
  a.subscription_list.rows.push_back({"c", "m/", "m/+/\xc3\xa4", 1, true, false});
  a.subscription_list.more = true;
  a.ask("GET", "/api/v5/subscriptions?limit=1&match_topic=m/x/y&qos=1&topic=t&clientid=c");
  ASSERT_EQ(a.status, 200) << a.body;
  EXPECT_EQ(a.asked_subscriptions.topic, "m/x/y");
  EXPECT_EQ(a.asked_subscriptions.qos, 1);
  EXPECT_EQ(a.asked_subscriptions.filter, "t");
  EXPECT_EQ(a.asked_subscriptions.client_id, "c");
  EXPECT_THAT(a.body, HasSubstr(R"("qos":1,"nl":1,"rap":0,"node":"gw"})"));
  const size_t at = a.body.find("\"cursor\":\"") + 10;
  const std::string cursor = a.body.substr(at, a.body.find('"', at) - at);
  a.subscription_list = {};
  a.ask("GET", "/api/v5/subscriptions?cursor=" + cursor);
  EXPECT_EQ(a.page.after, (port::ListPosition{"c", "m/", "m/+/\xc3\xa4"}));
  EXPECT_THAT(a.body, Not(HasSubstr("cursor")));
  a.ask("GET", "/api/v5/clients?page=3&limit=20000");
  EXPECT_EQ(a.page.rows_max, kRowsMax);
  EXPECT_EQ(a.page.skip, 2 * kRowsMax);
  for (const std::string& query :
       std::vector<std::string>{"page=0", "page=1&cursor=" + cursor, "page=99999999999", "cursor=%2B", "cursor=abcd"}) {
    a.ask("GET", "/api/v5/clients?" + query);
    EXPECT_EQ(a.status, 400) << query;
  }
  a.ask("GET", "/api/v5/subscriptions?qos=3");
  EXPECT_EQ(a.status, 400);
}

TEST(ClientsApi, reads_few_lists_with_a_filter_at_a_time) {
  std::vector<int> responses;
  Api a;
  a.slow = true;
  const auto read = [&](const std::string& target) {
    a.router.handle({.method = "GET", .target = target},
                    [&responses](const http::Response& r) { responses.push_back(r.status); });
    return std::exchange(responses, {});
  };
  const std::string search = "/api/v5/clients?like_clientid=zzzz";
  for (int i = 0; i < ClientsApi::kScansMax; ++i) EXPECT_THAT(read(search), IsEmpty());
  for (const std::string& more : {search, std::string("/api/v5/subscriptions?match_topic=t"),
                                  std::string("/api/v5/clients?page=1000&limit=1000")})
    EXPECT_THAT(read(more), ElementsAre(429)) << more;
  EXPECT_THAT(read("/api/v5/subscriptions"), ElementsAre(200));
  for (const char* cheap : {"/api/v5/clients", "/api/v5/clients?clientid=a&conn_state=connected"})
    EXPECT_THAT(read(cheap), IsEmpty()) << cheap;
  for (const auto& answer : std::exchange(a.waiting, {})) answer({});
  EXPECT_THAT(std::exchange(responses, {}), ElementsAre(200, 200, 200, 200));
  EXPECT_THAT(read(search), IsEmpty());
}

TEST(ClientsApi, shows_one_session_and_its_subscriptions) {
  Api a;
  a.ask("GET", "/api/v5/clients/a%2Fb");
  EXPECT_EQ(a.status, 404);
  a.list.rows.push_back({.client_id = "a/b"});
  a.ask("GET", "/api/v5/clients/a%2Fb");
  EXPECT_EQ(a.status, 200);
  EXPECT_THAT(a.body, testing::StartsWith(R"({"clientid":"a/b")"));
  EXPECT_THAT(a.asked[1].client_ids, ElementsAre("a/b"));
  a.subscription_list.rows.push_back({"a/b", "", "t/#", 0, false, false});
  a.ask("GET", "/api/v5/clients/a%2Fb/subscriptions");
  EXPECT_EQ(a.body, R"([{"clientid":"a/b","mountpoint":null,"topic":"t/#","qos":0,"nl":0,"rap":0,"node":"gw"}])");
  EXPECT_EQ(a.asked_subscriptions.client_id, "a/b");
}

TEST(ClientsApi, shows_the_connection_of_a_client) {
  Api a;
  a.list.rows.push_back({.client_id = "c", .address = "10.0.0.1", .connected = true, .awaiting_release = 2});
  a.list.rows[0].connection = {50123, 5, 60, true, "tcp", WallTime{}};
  a.ask("GET", "/api/v5/clients/c");
  EXPECT_THAT(a.body, HasSubstr(R"("ip_address":"10.0.0.1","port":50123,"connected":true)"));
  EXPECT_THAT(a.body, HasSubstr(R"("connected_at":"1970-01-01T00:00:00Z","disconnected_at":null,"proto_ver":5)"));
  EXPECT_THAT(a.body, HasSubstr(R"("keepalive":60,"is_bridge":true,"listener":"tcp")"));
  a.ask("GET", "/api/v5/clients?conn_state=connected&like_clientid=b&like_username=u&node=gw");
  EXPECT_EQ(a.asked.back().connected, true);
  EXPECT_EQ(a.asked.back().client_id_part, "b");
  EXPECT_EQ(a.asked.back().username_part, "u");
  a.asked.clear();
  a.ask("GET", "/api/v5/clients?node=other");
  EXPECT_EQ(a.body, R"({"data":[],"meta":{"limit":100,"hasnext":false,"page":1}})");
  EXPECT_TRUE(a.asked.empty());
}

TEST(ClientsApi, reads_pages_by_number_without_the_rows_in_front) {
  Api a;
  a.list.more = true;
  a.list.rows.push_back({.client_id = "m"});
  a.ask("GET", "/api/v5/clients?limit=1&like_clientid=m");
  a.ask("GET", "/api/v5/clients?limit=1&page=2&like_clientid=m");
  EXPECT_EQ(a.page.skip, 0U);
  EXPECT_EQ(a.page.after, (port::ListPosition{"m", "", ""}));
  EXPECT_TRUE(a.page.count) << "programs compute the number of pages";
  a.ask("GET", "/api/v5/clients?limit=1&page=2&like_clientid=x");
  EXPECT_EQ(a.page.skip, 1U) << "of another list";
  EXPECT_FALSE(a.page.after);
}

TEST(ClientsApi, removes_only_what_is_named) {
  Api a;
  a.removed = 2;
  a.ask("POST", "/api/v5/clients/remove", choice_json({{"a", "b"}, "u", {}}));
  EXPECT_EQ(a.status, 200);
  EXPECT_EQ(removed_clients(a.body).value_or(0), 2U);
  EXPECT_THAT(a.asked[0].client_ids, ElementsAre("a", "b"));
  a.ask("DELETE", "/api/v5/clients/a%2Fb");
  EXPECT_EQ(a.status, 204);
  EXPECT_THAT(a.asked[1].client_ids, ElementsAre("a/b"));
  a.ask("POST", "/api/v5/clients/kickout/bulk", R"(["a","b"])");
  EXPECT_EQ(a.status, 204);
  EXPECT_THAT(a.asked[2].client_ids, ElementsAre("a", "b"));
  a.ask("POST", "/api/v5/clients/a%2Fb/disconnect");
  EXPECT_EQ(a.status, 204);
  EXPECT_THAT(a.asked[3].client_ids, ElementsAre("a/b"));
  a.removed = 0;
  a.ask("DELETE", "/api/v5/clients/a");
  EXPECT_EQ(a.status, 404);
  a.ask("POST", "/api/v5/clients/a/disconnect");
  EXPECT_EQ(a.status, 404);
  a.asked.clear();
  for (const char* body : {"{}", "[]", "", R"({"clientids":[]})", R"({"clientids":[1]})", R"({"clientid":"a"})",
                           R"({"username":"u","other":1})", R"({"ip_address":"here"})"}) {
    a.ask("POST", "/api/v5/clients/remove", body);
    EXPECT_EQ(a.status, 400) << body;
  }
  for (const char* ids : {"[]", "{}", "[1]", ""}) {
    a.ask("POST", "/api/v5/clients/kickout/bulk", ids);
    EXPECT_EQ(a.status, 400) << ids;
  }
  for (const char* query : {"limit=0", "limit=x", "ip_address=x", "clientid=%", "other=1"}) {
    a.ask("GET", std::string("/api/v5/clients?") + query);
    EXPECT_EQ(a.status, 400) << query;
  }
  a.ask("POST", "/api/v5/clients");
  EXPECT_EQ(a.status, 405);
  EXPECT_TRUE(a.asked.empty());
}

}  // namespace
}  // namespace ph::admin

#include "service/admin/api_login.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/base64.h"
#include "service/admin/access_api.h"
#include "support/api_fixture.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"
#include "support/plain_crypto.h"

namespace ph::admin {
namespace {

using http::Role;
using testing::HasSubstr;
using testing::StartsWith;

struct CountingCrypto final : test::PlainCrypto {
  std::string random(size_t count) const override {
    return digest(port::Hash::sha256, std::to_string(++calls)).substr(0, count);
  }
  mutable int calls = 0;
};

class ApiLoginTest : public testing::Test {
 protected:
  ApiLoginTest() { login_.add_routes(router_); }
  std::string ask(const std::string& method, std::string_view target, const std::string& body = {}) {
    return admin::ask(router_, method, target, body, [this] { loop_.run_posted(); });
  }
  static std::string member(const std::string& document, const std::string& name) {
    const std::string begin = "\"" + name + "\":\"";
    const size_t at = document.find(begin);
    if (at == document.npos) return {};
    return document.substr(at + begin.size(), document.find('"', at + begin.size()) - at - begin.size());
  }
  /// Returns the secret of a new key.
  std::string add(const std::string& body) { return member(ask("POST", kApiKeysPath, body), "api_secret"); }
  http::Caller identify(const std::string& authorization, const std::string& address = "10.0.0.1:5",
                        http::Fields more = {}) {
    if (!authorization.empty()) more.add("Authorization", authorization);
    return login_.identify({.fields = std::move(more)}, {.address = address});
  }
  static std::string basic(const std::string& name, const std::string& secret) {
    return "Basic " + security::base64_encode(name + ":" + secret);
  }

  test::ManualLoop loop_;
  test::ManualDisk disk_{loop_};
  test::MemoryStore memory_;
  CountingCrypto crypto_;
  table::TableStore tables_{loop_, disk_, memory_};
  access::ApiKeys keys_{loop_, tables_};
  ApiLogin login_{loop_, crypto_, keys_};
  http::Router router_;
};

TEST_F(ApiLoginTest, a_key_has_its_role_until_it_is_removed_or_ends) {
  const std::string reader = add(R"({"name":"grafana","role":"viewer","desc":"graphs"})");
  const std::string root = add(R"({"name":"ops","role":"administrator"})");
  ASSERT_GE(root.size(), 32u);
  EXPECT_EQ(identify(basic("grafana", reader)).role, Role::viewer);
  EXPECT_EQ(identify("basic " + basic("ops", root).substr(6)).role, Role::administrator);
  for (const std::string& wrong :
       {basic("ops", reader), basic("nobody", root), basic("ops", ""), std::string("Basic x"), std::string("Basic "),
        std::string("Digest x"), std::string()})
    EXPECT_EQ(identify(wrong, "10.0.0.2:5").role, Role::anyone) << wrong;
  const std::string list = ask("GET", kApiKeysPath);
  EXPECT_THAT(list, HasSubstr(R"("name":"grafana","role":"viewer","desc":"graphs")"));
  EXPECT_EQ(list.find(reader), list.npos);
  EXPECT_THAT(ask("POST", kApiKeysPath, R"({"name":"ops"})"), StartsWith("409"));
  table::TableStore stored(loop_, disk_, memory_);
  ASSERT_TRUE(stored.load());
  const access::ApiKeys after_restart(loop_, stored);
  EXPECT_EQ(after_restart.all(), keys_.all());
  EXPECT_EQ(ask("DELETE", "/api/v5/api_key/ops"), "204 ");
  EXPECT_THAT(ask("DELETE", "/api/v5/api_key/ops"), StartsWith("404"));
  EXPECT_EQ(identify(basic("ops", root)).role, Role::anyone);

  const WallTime end = loop_.wall_now() + std::chrono::hours(1);
  const std::string brief = add(R"({"name":"brief","role":"administrator","expired_at":")" + rfc3339(end) + "\"}");
  EXPECT_EQ(identify(basic("brief", brief)).role, Role::administrator);
  loop_.advance(std::chrono::hours(1));
  EXPECT_EQ(identify(basic("brief", brief)).role, Role::anyone);
}

TEST_F(ApiLoginTest, refuses_keys_that_are_not_complete) {
  for (const char* body :
       {"", "[]", "{}", R"({"name":""})", R"({"name":"a:b"})", R"({"name":"a","role":"root"})",
        R"({"name":"a","expired_at":"soon"})", R"({"name":"a","expired_at":"1999-01-01T00:00:00Z"})"})
    EXPECT_THAT(ask("POST", kApiKeysPath, body), StartsWith("400")) << body;
  EXPECT_TRUE(keys_.all().empty());
}

TEST_F(ApiLoginTest, a_token_stands_for_its_key) {
  const std::string secret = add(R"({"name":"ops","role":"administrator"})");
  const auto log_in = [&](const std::string& password) {
    return ask("POST", "/api/v5/login", R"({"username":"ops","password":")" + password + "\"}");
  };
  EXPECT_THAT(log_in("guess"), StartsWith("401"));
  EXPECT_THAT(ask("POST", "/api/v5/login", "{}"), StartsWith("400"));
  const std::string token = member(log_in(secret), "token");
  EXPECT_EQ(identify("Bearer " + token).role, Role::administrator);
  EXPECT_EQ(identify("Bearer " + token + "x").role, Role::anyone);
  for (size_t i = 0; i + 1 < ApiLogin::kTokensOfKeyMax; ++i) {
    loop_.advance(1s);
    log_in(secret);
  }
  EXPECT_EQ(identify("Bearer " + token).role, Role::administrator);
  const std::string last = member(log_in(secret), "token");
  EXPECT_EQ(identify("Bearer " + token).role, Role::anyone) << "replaced by the newest";
  EXPECT_EQ(identify("Bearer " + last).role, Role::administrator);
  http::Request out{.method = "POST", .target = "/api/v5/logout", .fields = {{"Authorization", "Bearer " + last}}};
  router_.handle(out, [](const http::Response& r) { EXPECT_EQ(r.status, 204); });
  EXPECT_EQ(identify("Bearer " + last).role, Role::anyone);
  const std::string next = member(log_in(secret), "token");
  loop_.advance(ApiLogin::kTokenLife);
  EXPECT_EQ(identify("Bearer " + next).role, Role::anyone);
  const std::string orphan = member(log_in(secret), "token");
  ask("DELETE", "/api/v5/api_key/ops");
  EXPECT_EQ(identify("Bearer " + orphan).role, Role::anyone);
  ASSERT_NE(add(R"({"name":"ops"})"), "");
  EXPECT_EQ(identify("Bearer " + orphan).role, Role::anyone) << "another key with the same name";
}

TEST_F(ApiLoginTest, anyone_may_send_only_a_short_login) {
  EXPECT_EQ(router_.find("POST", "/api/v5/login").route->body_max, 8192U);
}

TEST_F(ApiLoginTest, failures_lock_out_their_address_only) {
  const std::string secret = add(R"({"name":"ops","role":"administrator"})");
  for (int i = 0; i < security::LoginFailures::kAtOnce; ++i) EXPECT_FALSE(identify(basic("ops", "x")).locked_out);
  EXPECT_TRUE(identify(basic("ops", secret)).locked_out);
  EXPECT_EQ(identify(basic("ops", secret), "10.0.0.9:1").role, Role::administrator);
  loop_.advance(10s);
  EXPECT_EQ(identify(basic("ops", secret)).role, Role::administrator);
}

TEST_F(ApiLoginTest, web_pages_of_other_origins_have_no_rights) {
  const std::string secret = add(R"({"name":"ops","role":"administrator"})");
  const auto from = [&](const std::string& origin) {
    return identify(basic("ops", secret), "10.0.0.1:5", {{"Host", "gw:18083"}, {"Origin", origin}}).role;
  };
  EXPECT_EQ(from("https://gw:18083"), Role::administrator);
  for (const char* origin : {"https://gw", "https://evil.example", "null", ""}) EXPECT_EQ(from(origin), Role::anyone);
}

}  // namespace
}  // namespace ph::admin

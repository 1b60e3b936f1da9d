#include "core/security/http_verdict.h"

#include <gtest/gtest.h>

namespace ph::security {
namespace {

using Verdict = HttpVerdict::Result;

TEST(HttpVerdict, reads_result_rights_and_rules) {
  const auto verdict = read_verdict(200, R"({"result":"allow","is_superuser":true,"acl":{"pub":["a"]}})");
  EXPECT_EQ(verdict.result, Verdict::allow);
  EXPECT_TRUE(verdict.superuser);
  EXPECT_EQ(verdict.rules.size(), 3U);  // two deny the rest
}

TEST(HttpVerdict, allows_only_what_says_so) {
  EXPECT_EQ(read_verdict(204, "").result, Verdict::allow);
  const std::tuple<int, std::string, Verdict> cases[] = {
      {200, "{}", Verdict::ignore},
      {200, "allow", Verdict::ignore},
      {200, R"({"result":"ignore"})", Verdict::ignore},
      {200, R"({"result":"deny"})", Verdict::deny},
      {500, R"({"result":"allow"})", Verdict::ignore},
      {200, R"({"result":"allow","acl":{"pub":["a/#/b"]}})", Verdict::deny},
  };
  for (const auto& [status, body, result] : cases) EXPECT_EQ(read_verdict(status, body).result, result) << body;
}

TEST(HttpVerdict, a_question_is_json_whatever_the_names_are) {
  EXPECT_EQ(http_question("c\"\n", "u", std::nullopt, "10.0.0.1", ""),
            R"({"clientid":"c\"\n","peerhost":"10.0.0.1","username":"u"})");
  EXPECT_EQ(http_question("c", std::nullopt, "\xff", "10.0.0.1", "cn").find("password"), std::string::npos);
}

}  // namespace
}  // namespace ph::security

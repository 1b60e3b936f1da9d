#include "service/admin/log_level_api.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "support/api_fixture.h"
#include "support/manual_loop.h"

namespace ph::admin {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::StartsWith;

struct LogLevelTest : testing::Test {
  LogLevelTest() { api.add_routes(router); }
  std::string put(const std::string& body) { return ask(router, "PUT", kLogLevelPath, body); }

  test::ManualLoop loop;
  std::vector<LogLevel> set;
  http::Router router;
  LogLevelApi api{loop, LogLevel::info, [this](LogLevel level) { set.push_back(level); }};
};

TEST_F(LogLevelTest, returns_to_the_configured_level) {
  EXPECT_EQ(ask(router, "GET", kLogLevelPath, ""), R"(200 {"level":"info","configured":"info","until_at":null})");
  EXPECT_THAT(put(R"({"level":"debug","duration_seconds":30})"),
              StartsWith(R"(200 {"level":"debug","configured":"info")"));
  loop.advance(29s);
  EXPECT_THAT(set, ElementsAre(LogLevel::debug));
  loop.advance(1s);
  EXPECT_THAT(set, ElementsAre(LogLevel::debug, LogLevel::info));
  EXPECT_THAT(ask(router, "GET", kLogLevelPath, ""), HasSubstr(R"("until_at":null)"));
}

TEST_F(LogLevelTest, a_reload_applies_when_the_time_is_up) {
  put(R"({"level":"trace"})");
  api.configure(LogLevel::warn);
  EXPECT_THAT(set, ElementsAre(LogLevel::trace));
  loop.advance(LogLevelApi::kDefault);
  EXPECT_THAT(set, ElementsAre(LogLevel::trace, LogLevel::warn));
  api.configure(LogLevel::error);
  EXPECT_EQ(set.back(), LogLevel::error);
}

TEST_F(LogLevelTest, refuses_other_levels_and_times) {
  for (const char* body :
       {"", "[]", "{}", R"({"level":"loud"})", R"({"level":"warning"})", R"({"level":"debug","duration_seconds":0})",
        R"({"level":"debug","duration_seconds":86401})"})
    EXPECT_THAT(put(body), StartsWith("400 ")) << body;
  EXPECT_TRUE(set.empty());
}

TEST_F(LogLevelTest, is_shown_as_text) {
  EXPECT_EQ(log_level_text(R"({"level":"info","configured":"info","until_at":null})").value(), "info\n");
  EXPECT_EQ(log_level_text(R"({"level":"debug","configured":"info","until_at":"2026-01-01T00:00:00Z"})").value(),
            "debug until 2026-01-01T00:00:00Z, then info\n");
  EXPECT_FALSE(log_level_text("[]"));
}

}  // namespace
}  // namespace ph::admin

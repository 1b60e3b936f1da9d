#include "service/dashboard/sessions.h"

#include <gtest/gtest.h>

#include "service/dashboard/setup_code.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"
#include "support/plain_crypto.h"

namespace ph::dashboard {
namespace {

class SessionsTest : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(tables_.load());
    set("admin", admin_);
    loop_.advance(1s);
  }
  void set(const std::string& name, const std::optional<Account>& to) {
    const auto change = [to](std::optional<Account>& account) -> Result<> {
      account = to;
      return {};
    };
    accounts_.update(name, change, [](const Result<>&) {});
  }
  void log_in(const std::string& id) {
    sessions_.begin(id, admin_, [] {});
    loop_.advance(1s);
  }

  const Account admin_{
      "admin", security::ApiRole::administrator, {}, {.salt = std::string(16, 's'), .digest = std::string(64, 'd')}};
  test::ManualLoop loop_;
  test::ManualDisk disk_{loop_};
  test::MemoryStore memory_;
  table::TableStore tables_{loop_, disk_, memory_};
  Accounts accounts_{tables_};
  Sessions sessions_{loop_, tables_, accounts_};
  Sessions elsewhere_{loop_, tables_, accounts_};
};

TEST_F(SessionsTest, use_on_one_node_counts_on_the_others) {
  log_in("a");
  loop_.advance(29min);
  elsewhere_.use("a");
  loop_.advance(29min);
  EXPECT_TRUE(sessions_.account("a"));
  loop_.advance(1min);
  sessions_.use("a");
  EXPECT_FALSE(sessions_.account("a"));
  log_in("b");
  EXPECT_FALSE(sessions_.stored("a"));
}

TEST_F(SessionsTest, use_does_not_restore_a_session_that_another_node_ends) {
  log_in("a");
  loop_.advance(1min);
  elsewhere_.end("a", [] {});
  sessions_.use("a");
  loop_.advance(10s);
  EXPECT_FALSE(sessions_.account("a") || elsewhere_.account("a"));
}

TEST_F(SessionsTest, login_and_logout_apply_while_the_disk_hangs) {
  log_in("old");
  disk_.hold();
  log_in("new");
  log_in("short");
  for (const char* id : {"old", "short"}) sessions_.end(id, [] {});
  for (const Sessions* node : {&sessions_, &elsewhere_}) {
    EXPECT_TRUE(node->account("new"));
    EXPECT_FALSE(node->account("old") || node->account("short"));
    disk_.release();
    loop_.advance(10s);
  }
}

TEST_F(SessionsTest, too_many_sessions_end_the_least_recently_used) {
  for (size_t i = 0; i <= Sessions::kOfAccountMax; ++i) log_in(std::to_string(i));
  EXPECT_FALSE(sessions_.account("0"));
  EXPECT_TRUE(sessions_.account("1"));
}

TEST_F(SessionsTest, two_administrators_cannot_remove_each_other) {
  set("second", admin_);
  loop_.advance(1s);
  set("admin", std::nullopt);
  set("second", std::nullopt);
  loop_.advance(1s);
  EXPECT_EQ(accounts_.all().size(), 1u);
}

TEST(SetupCode, ends_a_day_after_it_was_first_shown) {
  const test::PlainCrypto crypto;
  const Instant now{1h};
  SetupCode code;
  EXPECT_EQ(code.valid(now), "");
  const std::string shown = code.show(crypto, now);
  EXPECT_EQ(code.show(crypto, now + 23h), shown);
  EXPECT_EQ(code.valid(now + 23h), SetupCode::normalized(shown));
  EXPECT_EQ(code.valid(now + 24h), "");
}

}  // namespace
}  // namespace ph::dashboard

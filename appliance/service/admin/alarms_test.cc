#include "service/admin/alarms.h"

#include <gtest/gtest.h>

#include "service/admin/alarms_api.h"
#include "support/api_fixture.h"

namespace ph::admin {

TEST(Alarms, keep_the_time_at_which_each_was_raised) {
  Alarms alarms;
  alarms.update({{"disk_full", "data_dir", "1 MiB left"}}, from_unix_ms(1000));
  alarms.update({{"spool_full", "payments", "x"}, {"disk_full", "data_dir", "0 MiB left"}}, from_unix_ms(2000));
  ASSERT_EQ(alarms.list().size(), 2u);
  EXPECT_EQ(to_unix_ms(alarms.list()[0].since), 2000);
  EXPECT_EQ(to_unix_ms(alarms.list()[1].since), 1000) << "the text may change, the alarm is the same";
  EXPECT_EQ(alarms.list()[1].text, "0 MiB left");
  alarms.update({{"spool_full", "other", "x"}}, from_unix_ms(3000));
  ASSERT_EQ(alarms.list().size(), 1u);
  EXPECT_EQ(to_unix_ms(alarms.list()[0].since), 3000) << "of another route: another alarm";
  alarms.update({}, from_unix_ms(4000));
  EXPECT_TRUE(alarms.list().empty());
  alarms.update({{"spool_full", "other", "x"}}, from_unix_ms(5000));
  EXPECT_EQ(to_unix_ms(alarms.list()[0].since), 5000) << "over, then raised again";
}

TEST(Alarms, list_each_once) {
  Alarms alarms;
  alarms.update({{"store_damaged", "store", "first"}, {"store_damaged", "store", "second"}}, from_unix_ms(1));
  ASSERT_EQ(alarms.list().size(), 1u);
  EXPECT_EQ(alarms.list()[0].text, "first");
}

TEST(Alarms, report_their_begin_and_end) {
  Alarms alarms;
  std::vector<std::string> topics;
  alarms.on_change([&](const Alarm& alarm) { topics.push_back(topic_of(alarm, "gw")); });
  alarms.update({{"disk_full", "data_dir", "1 MiB left"}}, from_unix_ms(1));
  alarms.update({{"disk_full", "data_dir", "0 MiB left"}}, from_unix_ms(2));
  alarms.update({}, from_unix_ms(3));
  EXPECT_EQ(topics, (std::vector<std::string>{"$SYS/brokers/gw/alarms/activate", "$SYS/brokers/gw/alarms/deactivate"}));
}

TEST(Alarms, are_bounded) {
  Alarms alarms;
  std::vector<Alarm> many;
  for (int i = 0; i < 500; ++i) many.push_back({"spool_full", std::to_string(i), ""});
  alarms.update(many, from_unix_ms(1));
  EXPECT_EQ(alarms.list().size(), Alarms::kMax);
}

TEST(Alarms, stay_in_the_history_with_their_end) {
  Alarms alarms;
  alarms.update({{"disk_full", "data_dir", "1 MiB left"}}, from_unix_ms(1000));
  EXPECT_TRUE(alarms.history().empty());
  alarms.update({}, from_unix_ms(61'000));
  ASSERT_EQ(alarms.history().size(), 1u);
  EXPECT_EQ(alarms.history()[0].until, from_unix_ms(61'000));
  http::Router router;
  add_alarm_routes(router, alarms);
  EXPECT_EQ(ask(router, "GET", kAlarmsPath, ""), R"(200 {"data":[],"meta":{"count":0,"hasnext":false}})");
  const std::string ended = ask(router, "GET", "/api/v5/alarms?activated=false", "");
  EXPECT_EQ(ended, ask(router, "GET", "/api/v5/alarms?history=true", ""));
  EXPECT_NE(ended.find(R"("name":"disk_full","message":"1 MiB left")"), std::string::npos) << ended;
  EXPECT_EQ(ask(router, "GET", "/api/v5/alarms?activated=maybe", "").substr(0, 3), "400");
  auto text = alarms_text(std::string_view(ended).substr(4));
  ASSERT_TRUE(text);
  for (const char* part : {"critical", "disk_full", "1970-01-01T00:00:01", "1970-01-01T00:01:01", "1 MiB left"})
    EXPECT_NE(text->find(part), std::string::npos) << part << "\n" << *text;
  for (size_t i = 0; i <= Alarms::kHistoryMax; ++i) {
    alarms.update({{"spool_full", std::to_string(i), ""}}, from_unix_ms(1));
    alarms.update({}, from_unix_ms(2));
  }
  EXPECT_EQ(alarms.history().size(), Alarms::kHistoryMax);
  alarms.update({{"disk_full", "data_dir", "1 MiB left"}}, from_unix_ms(1));
  EXPECT_EQ(ask(router, "DELETE", kAlarmsPath, ""), "204 ");
  EXPECT_TRUE(alarms.history().empty());
  EXPECT_EQ(alarms.list().size(), 1u) << "the condition still exists";
}

}  // namespace ph::admin

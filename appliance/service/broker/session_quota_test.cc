// Limits of one user and one address: a client with many sessions or retained messages does not exclude the others, and
// offline sessions keep no new client out.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "service/broker/credentials.h"
#include "service/broker/node_indexes.h"
#include "support/broker_rig.h"
#include "support/plain_crypto.h"

namespace ph::broker {
namespace {

using test::DurableRig;
using test::kAlice;
using test::kKept;
using test::MqttClient;
using test::payloads;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::SizeIs;

class Quota : public testing::TestWithParam<size_t> {
 protected:
  Quota() {
    security::PolicyData data;
    data.users["alice"] = make_user(crypto, "right", 10, false);
    options.listeners.push_back({{"127.0.0.1", 1883}, nullptr});
    options.security.order = {AuthMethod::users};
    options.security.crypto = &crypto;
    options.security.jobs = &jobs;
    options.security.policy = std::make_shared<security::Policy>(data);
  }
  void open() { rig = std::make_unique<DurableRig>(GetParam(), options); }
  std::string login(const std::string& line) {
    last = &rig->connect(line);
    const auto got = last->take();
    return got.empty() ? "nothing" : got.front();
  }
  std::vector<std::string> say(MqttClient& c, const std::string& line) {
    c.send(line);
    rig->run();
    return c.take();
  }
  /// Makes a session and leaves it.
  std::string leave(const std::string& line, const std::string& filter = "") {
    const std::string answer = login(line + kKept);
    if (!filter.empty()) say(*last, "subscribe id=1 filter=" + filter + ":1");
    say(*last, "disconnect");
    return answer;
  }

  test::PlainCrypto crypto;
  test::LoopJobs jobs;
  BrokerOptions options;
  ElapsedClock clock{{1, 0}, Instant()};
  std::unique_ptr<DurableRig> rig;
  MqttClient* last = nullptr;
};
INSTANTIATE_TEST_SUITE_P(Broker, Quota, testing::Values(1, 3),
                         [](const auto& p) { return std::to_string(p.param) + "_workers"; });

TEST_P(Quota, a_client_that_makes_many_sessions_keeps_no_other_user_out) {
  options.sessions = {10, 6, SIZE_MAX};
  open();
  for (int i = 0; i < 30; ++i) {
    EXPECT_THAT(leave("id=" + std::to_string(i)), HasSubstr("reason=success")) << i;
    rig->advance(1s);
  }
  EXPECT_EQ(rig->stats().sessions, 6U);
  EXPECT_EQ(rig->stats().sessions_evicted, 24U);
  EXPECT_THAT(leave("id=a" + kAlice), HasSubstr("reason=success"));
  rig->restart();
  EXPECT_EQ(rig->stats().sessions, 7U);
  EXPECT_THAT(leave("id=b" + kAlice), HasSubstr("reason=success"));
  EXPECT_THAT(leave("id=30"), HasSubstr("reason=success"));
  EXPECT_EQ(rig->stats().sessions, 8U) << "counted again after a restart";
  EXPECT_THAT(login("id=24" + kKept), HasSubstr("present=0")) << "the oldest one went";
  EXPECT_THAT(login("id=29" + kKept), HasSubstr("present=1"));
}

TEST_P(Quota, the_session_that_is_offline_longest_makes_room_even_with_messages) {
  options.sessions_max = 10;
  options.sessions = {10, 3, SIZE_MAX};
  open();
  rig->journal().elapsed = &clock;
  for (const char* id : {"a", "b"}) {
    leave(std::string("id=") + id, "t");
    rig->advance(1s);
  }
  ASSERT_THAT(login("id=p"), HasSubstr("success"));
  EXPECT_THAT(say(*last, "publish topic=t qos=1 id=1 payload=kept"), ElementsAre("puback id=1"));
  EXPECT_THAT(login("id=new" + kKept), HasSubstr("success"));
  EXPECT_EQ(rig->stats().sessions_evicted, 1U);
  EXPECT_EQ(rig->stats().dropped_session_ended, 1U);
  EXPECT_THAT(payloads(rig->connect("id=b" + kKept).take()), ElementsAre("kept"));
  EXPECT_THAT(login("id=a" + kKept), HasSubstr("quota_exceeded")) << "all sessions of the user are in use";
  EXPECT_EQ(rig->stats().limit_sessions_per_user, 1U);
  EXPECT_THAT(login("id=a2" + kAlice), HasSubstr("success")) << "another user";
}

TEST_P(Quota, sessions_with_messages_stay_until_an_upgrade_is_finalized_and_do_not_pile_up) {
  options.sessions_max = 3;
  options.sessions = {3, SIZE_MAX, SIZE_MAX};
  open();
  rig->broker().indexes().data_level = DataLevel::earlier;
  ASSERT_THAT(login("id=p"), HasSubstr("success"));
  MqttClient& p = *last;
  for (int i = 0; i < 20 && login("id=" + std::to_string(i) + kKept).contains("success"); ++i) {
    say(*last, "subscribe id=1 filter=t:1");
    say(*last, "disconnect");
    say(p, "publish topic=t qos=1 id=1 payload=kept");
  }
  EXPECT_EQ(rig->stats().limit_sessions, 1U);
  EXPECT_EQ(rig->stats().dropped_session_ended, 0U);
  rig->advance(2s);
  rig->broker().indexes().data_level = kCurrentLevel;
  rig->advance(2s);
  EXPECT_THAT(login("id=late" + kKept), HasSubstr("success"));
  EXPECT_EQ(rig->stats().sessions_evicted, 1U);
}

TEST_P(Quota, the_user_with_the_most_offline_sessions_makes_room) {
  options.sessions = {4, SIZE_MAX, SIZE_MAX};
  open();
  leave("id=device" + kAlice);
  for (int i = 0; i < 10; ++i) {
    rig->advance(1s);
    EXPECT_THAT(leave("id=" + std::to_string(i)), HasSubstr("success"));
  }
  EXPECT_THAT(login("id=tool" + kAlice), HasSubstr("success"));
  EXPECT_EQ(rig->stats().sessions, 4U);
  EXPECT_THAT(login("id=device" + kAlice + kKept), HasSubstr("present=1"));
  EXPECT_THAT(login("id=8" + kKept), HasSubstr("present=1"));
}

TEST_P(Quota, the_limit_of_offline_sessions_costs_one_session_for_each_new_persistent_one) {
  open();
  for (int i = 0; i < 8; ++i) leave("id=" + std::to_string(i));
  rig->options().sessions.offline = 2;
  rig->restart();
  EXPECT_THAT(login("id=clean"), HasSubstr("success"));
  EXPECT_EQ(rig->stats().sessions_evicted, 0U);
  EXPECT_THAT(login("id=new" + kKept), HasSubstr("success"));
  EXPECT_EQ(rig->stats().sessions_evicted, 1U);
}

TEST_P(Quota, an_address_has_a_limit_of_its_own) {
  options.sessions = {100, 50, 4};
  open();
  for (int i = 0; i < 8; ++i) EXPECT_THAT(leave("id=" + std::to_string(i)), HasSubstr("success"));
  EXPECT_EQ(rig->stats().sessions, 4U);
  EXPECT_THAT(login("id=7" + kKept), HasSubstr("present=1")) << "a session that exists is always resumed";
  for (const char* id : {"id=a", "id=b", "id=c"}) EXPECT_THAT(login(id + kAlice), HasSubstr("success"));
  EXPECT_THAT(login("id=d" + kAlice), HasSubstr("quota_exceeded"));
  EXPECT_EQ(rig->stats().limit_sessions_per_address, 1U);
}

TEST_P(Quota, retained_messages_of_a_user_are_limited_and_stay_updatable) {
  options.retained_max = 10;
  options.retained_messages_per_user_max = 3;
  options.retained_bytes_per_user_max = 100;
  open();
  login("v=5 id=p");
  MqttClient& p = *last;
  auto retain = [&](const std::string& topic, const std::string& payload) {
    const auto got = say(p, "publish topic=" + topic + " qos=1 retain id=1 payload=" + payload);
    return got.empty() ? "nothing" : got.front();
  };
  for (const char* topic : {"a", "b", "c"})
    EXPECT_THAT(retain(topic, "1"), testing::StartsWith("puback id=1")) << topic;
  EXPECT_THAT(retain("d", "1"), HasSubstr("quota_exceeded"));
  EXPECT_THAT(retain("a", "2"), testing::Not(HasSubstr("quota_exceeded")));
  EXPECT_THAT(retain("b", std::string(120, 'x')), HasSubstr("quota_exceeded"));
  rig->restart();
  login("v=5 id=p");
  MqttClient& again = *last;
  EXPECT_THAT(say(again, "publish topic=e qos=1 retain id=1 payload=1"), ElementsAre(HasSubstr("quota_exceeded")));
  login("v=4 id=s");
  MqttClient& s = *last;
  EXPECT_THAT(say(s, "subscribe id=1 filter=+:0"), SizeIs(4));
  login("v=4 id=old");
  EXPECT_THAT(say(*last, "publish topic=f qos=1 retain id=1 payload=live"), ElementsAre("puback id=1"));
  EXPECT_THAT(payloads(s.take()), ElementsAre("live")) << "delivered, but not kept";
  EXPECT_EQ(rig->stats().retained, 3U);
  login("v=5 id=a" + kAlice);
  EXPECT_THAT(say(*last, "publish topic=g qos=1 retain id=1 payload=1"),
              ElementsAre(testing::Not(HasSubstr("quota_exceeded"))));
  EXPECT_EQ(rig->stats().retained, 4U);
  // A cleared topic makes room.
  EXPECT_THAT(say(again, "publish topic=a qos=1 retain id=2 payload="), SizeIs(1));
  EXPECT_THAT(say(again, "publish topic=e qos=1 retain id=3 payload=1"),
              ElementsAre(testing::Not(HasSubstr("quota_exceeded"))));
}

TEST_P(Quota, wills_and_messages_for_later_count_as_well) {
  options.retained_messages_per_user_max = 1;
  open();
  for (int i = 0; i < 3; ++i) {
    login("v=5 id=w" + std::to_string(i) + " will=w/" + std::to_string(i) + ":bye will_retain");
    say(*last, "publish topic=$delayed/1/d/" + std::to_string(i) + " retain payload=x");
    last->drop();
    rig->run();
  }
  rig->advance(5s);
  EXPECT_EQ(rig->stats().retained, 1U);
}

// --- budgets of disk and memory

TEST_P(Quota, a_user_that_fills_the_disk_evicts_only_its_own_sessions) {
  open();
  session::DiskPool& disk = rig->broker().budgets().disk();
  disk.set_free(2'400'000);
  leave("id=a" + kAlice, "alice");
  rig->advance(1s);
  for (int i = 0; i < 10; ++i) leave("id=" + std::to_string(i), "t/" + std::to_string(i));
  login("id=p");
  MqttClient& p = *last;
  const std::string payload(20'000, 'x');
  for (int i = 0; i < 6; ++i) say(p, "publish topic=alice qos=1 id=2 payload=" + payload);
  for (int i = 0; i < 240; ++i) {
    EXPECT_THAT(say(p, "publish topic=t/" + std::to_string(i % 10) + " qos=1 id=1 payload=" + payload),
                ElementsAre(HasSubstr("puback id=1")));
    rig->advance(500ms);
  }
  rig->advance(1s);
  EXPECT_EQ(disk.excess(), 0U);
  EXPECT_GT(rig->stats().limit_queue_disk, 0U);
  EXPECT_EQ(rig->stats().dropped_queue_full, rig->stats().limit_queue_disk);

  const uint64_t before = disk.used();
  rig->restart();
  for (int i = 0; i < 5; ++i) rig->advance(100ms);
  EXPECT_EQ(rig->broker().budgets().disk().used(), before) << "counted again after a restart";
  EXPECT_THAT(login("id=a" + kAlice + kKept), HasSubstr("present=1"));
  rig->broker().session_query().remove({}, [](uint64_t) {});
  rig->run();
  EXPECT_EQ(rig->broker().budgets().disk().used(), 0U);
  EXPECT_EQ(rig->broker().budgets().memory().used(), 0U);
}

TEST_P(Quota, a_publisher_keeps_messages_that_the_disk_has_no_room_for) {
  open();
  leave("id=s", "kept");
  login("id=live");
  MqttClient& live = *last;
  say(live, "subscribe id=1 filter=live:1");
  login("id=p");
  MqttClient& p = *last;
  rig->broker().budgets().disk().set_free(0);
  EXPECT_THAT(say(p, "publish topic=kept qos=1 id=1 payload=x"), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(say(p, "publish topic=r qos=1 id=2 retain payload=x"), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(say(p, "publish topic=$delayed/1/r qos=1 id=3 payload=x"), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(say(p, "publish topic=live qos=1 id=4 payload=x"), ElementsAre("puback id=4"));
  EXPECT_THAT(payloads(live.take()), ElementsAre("x"));
  EXPECT_EQ(rig->stats().limit_disk_full, 1U);
  login("v=4 id=old");
  EXPECT_THAT(say(*last, "publish topic=kept qos=1 id=1 payload=x"), SizeIs(0));
  EXPECT_TRUE(last->closed()) << "version 3 has no refusal: the client sends the message again";
  rig->broker().budgets().disk().set_free(1'000'000);
  EXPECT_THAT(say(p, "publish topic=kept qos=1 id=1 payload=y"), ElementsAre("puback id=1"));
  login("id=s" + kKept);
  EXPECT_THAT(payloads(last->take()), SizeIs(0));
}

TEST_P(Quota, everything_that_a_user_keeps_in_memory_is_charged_and_given_back) {
  options.memory_max = 200'000;
  options.wills_bytes_max = UINT64_MAX;
  open();
  session::BudgetPool& memory = rig->broker().budgets().memory();
  const std::string big(60'000, 'x');
  login("id=a will=w:" + big + kKept);
  EXPECT_GE(memory.used(), big.size());
  MqttClient& a = *last;
  EXPECT_THAT(say(a, "publish topic=r qos=1 id=1 retain payload=" + big), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(say(a, "publish topic=$delayed/1/r qos=1 id=1 payload=" + big), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(login("id=b will=w:" + big), HasSubstr("quota_exceeded"));
  EXPECT_THAT(login("id=c" + kAlice + " will=w:" + big), HasSubstr("success")) << "another user";
  say(*last, "disconnect");
  say(a, "disconnect");
  EXPECT_LT(memory.used(), 1000U);
  login("id=p");
  MqttClient& p = *last;
  EXPECT_THAT(say(p, "publish topic=r qos=1 id=1 retain payload=" + big), ElementsAre(HasSubstr("puback id=1")));
  EXPECT_GE(memory.used(), big.size());
  EXPECT_THAT(say(p, "publish topic=r retain payload="), SizeIs(0));
  EXPECT_THAT(say(p, "publish topic=$delayed/1/d qos=1 id=1 payload=" + big), ElementsAre("puback id=1"));
  EXPECT_GE(memory.used(), big.size());
  rig->advance(3s);
  EXPECT_LT(memory.used(), 1000U);
}

TEST_P(Quota, filters_of_subscriptions_have_a_limit_in_bytes) {
  options.subscriptions_max = 100;
  options.memory_max = 2'000'000;
  open();
  const std::string filter(60'000, 'f');
  login("id=a" + kKept);
  MqttClient& a = *last;
  EXPECT_THAT(say(a, "subscribe id=1 filter=" + filter + "1:0"), ElementsAre("suback id=1 success"));
  EXPECT_THAT(say(a, "subscribe id=2 filter=" + filter + "2:0"), ElementsAre("suback id=2 quota_exceeded"));
  EXPECT_THAT(say(a, "subscribe id=3 filter=short:0"), ElementsAre("suback id=3 success"));
  EXPECT_EQ(rig->stats().limit_subscriptions, 1U);
  const uint64_t one = rig->broker().budgets().memory().used();
  for (int i = 0; i < 8; ++i) {
    login("id=b" + std::to_string(i));
    say(*last, "subscribe id=1 filter=" + filter + std::to_string(i) + ":0");
  }
  EXPECT_LE(rig->broker().budgets().memory().used(), options.memory_max / 2) << "half of the memory is for other users";
  EXPECT_GT(rig->stats().limit_user_budget, 0U);
  EXPECT_THAT(say(a, "unsubscribe id=4 filter=" + filter + "1"), SizeIs(1));
  EXPECT_LT(rig->broker().budgets().memory().used(), 8 * one);
}

TEST_P(Quota, a_user_with_many_bytes_on_their_way_to_the_disk_does_not_delay_the_others) {
  open();
  leave("id=s" + kAlice, "t");
  rig->disk().hold();
  login("id=flooder");
  MqttClient& flooder = *last;
  for (int i = 0; i < 400; ++i) {
    flooder.send("publish topic=r/" + std::to_string(i) + " retain payload=" + std::string(50'000, 'x'));
    rig->run();
  }
  EXPECT_LT(rig->journal().stats().waiting_bytes, limits::kJournalSharedBytes);
  login("id=p" + kAlice);
  MqttClient& p = *last;
  const uint64_t before = rig->stats().messages_in;
  for (int i = 1; i <= 20; ++i) p.send("publish topic=t qos=1 id=" + std::to_string(i) + " payload=x");
  rig->run();
  EXPECT_EQ(rig->stats().messages_in, before + 20) << "read while the other one waits";
  rig->disk().release();
  for (int i = 0; i < 50; ++i) rig->advance(100ms);
  EXPECT_THAT(p.take(), SizeIs(20));
  EXPECT_EQ(rig->stats().retained, 400U) << "nothing is lost";
}

// --- session list and removal

TEST_P(Quota, sessions_are_listed_and_removed_by_id_user_and_address) {
  open();
  leave("id=a", "t");
  leave("id=b" + kAlice);
  login("id=c" + kAlice);
  MqttClient& online = *last;
  port::SessionList list;
  auto find = [&](const port::SessionChoice& choice, size_t rows) {
    rig->broker().session_query().sessions(choice, {.rows_max = rows},
                                           [&](port::SessionList got) { list = std::move(got); });
    rig->run();
    std::vector<std::string> ids;
    for (const auto& row : list.rows) ids.push_back(row.client_id);
    return ids;
  };
  uint64_t removed = 99;
  auto remove = [&](const port::SessionChoice& choice) {
    removed = 99;
    rig->broker().session_query().remove(choice, [&](uint64_t n) { removed = n; });
    rig->run();
    return removed;
  };
  EXPECT_THAT(find({}, 10), ElementsAre("a", "b", "c"));
  EXPECT_EQ(list.rows[0].subscriptions, 1U);
  EXPECT_FALSE(list.rows[0].connected);
  EXPECT_TRUE(list.rows[2].connected);
  EXPECT_EQ(list.rows[1].username, "alice");
  EXPECT_THAT(find({}, 2), ElementsAre("a", "b"));
  EXPECT_EQ(list.count, 3U);
  EXPECT_THAT(find({{}, "alice", {}}, 10), ElementsAre("b", "c"));
  EXPECT_THAT(find({{}, {}, "127.0.0.0/8"}, 10), SizeIs(3));
  EXPECT_THAT(find({{}, {}, "10.0.0.0/8"}, 10), SizeIs(0));
  EXPECT_EQ(remove({{"nobody"}, {}, {}}), 0U);
  EXPECT_EQ(remove({{"a", "b"}, "alice", {}}), 1U);
  EXPECT_THAT(find({}, 10), ElementsAre("a", "c"));
  EXPECT_EQ(remove({{"c", "a"}, {}, {}}), 2U);
  EXPECT_THAT(online.take(), ElementsAre("disconnect reason=administrative_action"));
  EXPECT_TRUE(online.closed());
  rig->restart();
  EXPECT_EQ(rig->stats().sessions, 0U) << "removed on disk, too";
  EXPECT_THAT(login("id=a" + kAlice + kKept), HasSubstr("present=0"));
}

/// Reads a list page by page, and returns all rows as text.
template <class List, class Read>
std::vector<std::string> read_pages(size_t rows_max, Read read) {
  std::vector<std::string> out;
  port::ListPage page{.rows_max = rows_max};
  for (List list{.more = true}; list.more && out.size() < 1000;) {
    list = read(page);
    EXPECT_LE(list.rows.size(), rows_max);
    if (list.rows.empty()) break;
    for (const auto& row : list.rows) {
      const port::ListPosition at = row.position();
      out.push_back(at.client_id + (at.filter.empty() ? "" : " " + at.filter));
    }
    page.after = list.rows.back().position();
  }
  return out;
}

TEST_P(Quota, lists_are_read_in_pages_of_any_size) {
  open();
  std::vector<std::string> ids, filters;
  for (int i = 0; i < 23; ++i) {
    const std::string id = "c" + std::to_string(100 + i);
    leave("id=" + id, i % 3 ? "t/" + std::to_string(i) : "t/+");
    ids.push_back(id);
    filters.push_back(id + (i % 3 ? " t/" + std::to_string(i) : " t/+"));
  }
  port::SessionDirectory& directory = rig->broker().session_query();
  const auto sessions = [&](const port::ListPage& page) {
    port::SessionList out;
    directory.sessions({}, page, [&](port::SessionList got) { out = std::move(got); });
    rig->run();
    EXPECT_EQ(out.count, 23U);
    return out;
  };
  port::SubscriptionChoice choice;
  const auto subscriptions = [&](const port::ListPage& page) {
    port::SubscriptionList out;
    directory.subscriptions(choice, page, [&](port::SubscriptionList got) { out = std::move(got); });
    rig->run();
    return out;
  };
  for (const size_t rows_max : {1, 2, 5, 22, 23, 24}) {
    EXPECT_EQ(read_pages<port::SessionList>(rows_max, sessions), ids) << rows_max;
    EXPECT_EQ(read_pages<port::SubscriptionList>(rows_max, subscriptions), filters) << rows_max;
  }
  const port::SessionList second = sessions({.rows_max = 10, .skip = 20});
  EXPECT_THAT(second.rows, SizeIs(3));
  EXPECT_EQ(second.rows[0].client_id, "c120");
  EXPECT_FALSE(second.more);
  EXPECT_THAT(sessions({.rows_max = 10, .skip = 30}).rows, SizeIs(0));
  choice.topic = "t/7";
  EXPECT_THAT(subscriptions({}).rows, SizeIs(9)) << "eight with a wildcard, and one exactly";
  choice.filter = "t/+";
  EXPECT_THAT(subscriptions({}).rows, SizeIs(8));
  choice.client_id = "c103";
  EXPECT_THAT(subscriptions({}).rows, SizeIs(1));
  choice.qos = 2;
  EXPECT_THAT(subscriptions({}).rows, SizeIs(0));
}

}  // namespace
}  // namespace ph::broker

// Sessions belong to the user that created them: no other client can resume, replace, take over or end them, with any
// client id.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/coding.h"
#include "core/session/records.h"
#include "service/broker/credentials.h"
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
using testing::IsEmpty;
using testing::SizeIs;

const std::string kMallory = " username=mallory password=right";

class Ownership : public testing::TestWithParam<size_t> {
 protected:
  Ownership() {
    security::PolicyData data;
    for (const char* name : {"alice", "mallory"}) data.users[name] = make_user(crypto, "right", 10, false);
    options.listeners.push_back({{"127.0.0.1", 1883}, nullptr});
    options.security.order = {AuthMethod::certificate, AuthMethod::users};
    options.security.crypto = &crypto;
    options.security.jobs = &jobs;
    options.security.policy = std::make_shared<security::Policy>(data);
  }
  void open() { rig = std::make_unique<DurableRig>(GetParam(), options); }
  /// Connects to a listener and returns the answer.
  std::string login(const std::string& line, size_t listener = 0) {
    MqttClient& c = rig->open(listener);
    c.send("connect " + line);
    rig->run();
    last = &c;
    const auto got = c.take();
    return got.empty() ? "nothing" : got.front();
  }
  MqttClient& in(const std::string& line, size_t listener = 0) {
    EXPECT_THAT(login(line, listener), HasSubstr("reason=success")) << line;
    return *last;
  }
  std::vector<std::string> say(MqttClient& c, const std::string& line) {
    c.send(line);
    rig->run();
    return c.take();
  }
  /// Leaves an offline session with a subscription and one queued message.
  void leave_message(const std::string& line) {
    MqttClient& c = in(line + kKept);
    EXPECT_THAT(say(c, "subscribe id=1 filter=t:1"), SizeIs(1));
    say(c, "disconnect");
    MqttClient& p = in("id=p");
    EXPECT_THAT(say(p, "publish topic=t qos=1 id=1 payload=kept"), ElementsAre("puback id=1"));
    say(p, "disconnect");
  }

  test::PlainCrypto crypto;
  test::LoopJobs jobs;
  BrokerOptions options;
  std::unique_ptr<DurableRig> rig;
  MqttClient* last = nullptr;
};
INSTANTIATE_TEST_SUITE_P(Broker, Ownership, testing::Values(1, 3),
                         [](const auto& p) { return std::to_string(p.param) + "_workers"; });

TEST_P(Ownership, an_offline_session_is_refused_to_every_other_client) {
  open();
  leave_message("id=s" + kAlice);
  for (int round = 0; round < 2; ++round) {  // the second one after a restart
    for (const std::string& who : {kMallory, std::string()}) {
      EXPECT_THAT(login("v=5 id=s" + who), HasSubstr("not_authorized"));
      EXPECT_THAT(login("v=5 id=s" + kKept + who), HasSubstr("not_authorized"));
      EXPECT_THAT(login("v=4 id=s" + who), HasSubstr("not_authorized"));
      EXPECT_TRUE(last->closed());
    }
    EXPECT_EQ(rig->stats().sessions_denied, 6U);
    rig->restart();
  }
  MqttClient& alice = rig->connect("id=s" + kAlice + kKept);
  const auto got = alice.take();
  ASSERT_THAT(got, SizeIs(2));
  EXPECT_THAT(got[0], HasSubstr("present=1"));
  EXPECT_THAT(payloads(got), ElementsAre("kept"));
}

TEST_P(Ownership, a_connected_client_is_not_taken_over_by_another_user) {
  open();
  MqttClient& alice = in("id=s" + kAlice);
  EXPECT_THAT(say(alice, "subscribe id=1 filter=t:0"), SizeIs(1));
  for (int i = 0; i < 3; ++i) EXPECT_THAT(login("id=s" + kMallory), HasSubstr("not_authorized"));
  EXPECT_FALSE(alice.closed());
  EXPECT_EQ(rig->stats().takeovers, 0U);
  MqttClient& p = in("id=p");
  say(p, "publish topic=t payload=x");
  EXPECT_THAT(payloads(alice.take()), ElementsAre("x"));
  MqttClient& again = in("id=s" + kAlice);  // the owner may
  EXPECT_TRUE(alice.closed());
  say(again, "disconnect");
  in("id=s" + kMallory);  // the session is over, and its client id free
}

TEST_P(Ownership, anonymous_clients_of_a_mountpoint_are_one_owner) {
  open();
  leave_message("id=s");
  EXPECT_THAT(login("id=s" + kAlice + kKept), HasSubstr("not_authorized"));
  EXPECT_THAT(login("id=s" + kKept), HasSubstr("present=1"));
}

TEST_P(Ownership, sessions_of_operators_are_not_given_to_anonymous_clients) {
  options.listeners.push_back({{"127.0.0.1", 1884}, nullptr});
  options.listeners.back().for_operators = true;
  open();
  say(in("id=s" + kKept, 1), "disconnect");
  for (int round = 0; round < 2; ++round) {  // the second one after a restart
    EXPECT_THAT(login("id=s" + kKept), HasSubstr("not_authorized"));
    rig->restart();
  }
  EXPECT_THAT(login("id=s" + kKept, 1), HasSubstr("present=1"));
  say(in("id=old" + kKept), "disconnect");
  EXPECT_THAT(login("id=old" + kKept, 1), HasSubstr("present=1")) << "as an earlier version stored it";
}

TEST_P(Ownership, client_ids_are_separate_for_each_mountpoint) {
  options.listeners.push_back({{"127.0.0.1", 1884}, nullptr});
  options.listeners.back().mountpoint = "tenant/";
  open();
  leave_message("id=s");
  MqttClient& tenant = in("id=s" + kKept, 1);
  EXPECT_THAT(say(tenant, "subscribe id=1 filter=t:1"), SizeIs(1));
  EXPECT_THAT(say(tenant, "publish topic=t qos=2 id=7 payload=own"),
              testing::UnorderedElementsAre("pubrec id=7", HasSubstr("payload=own")));
  EXPECT_EQ(rig->stats().sessions, 2U);
  rig->restart();
  EXPECT_EQ(rig->stats().sessions, 2U);
  MqttClient& clean = in("id=s", 1);  // ends the tenant's session alone
  say(clean, "disconnect");
  EXPECT_EQ(rig->stats().sessions, 1U);
  MqttClient& first = rig->connect("id=s" + kKept);
  EXPECT_THAT(payloads(first.take()), ElementsAre("kept"));
}

TEST_P(Ownership, a_stored_session_without_an_owner_belongs_to_the_first_user_who_resumes_it) {
  open();
  leave_message("id=s");
  rig->kill();
  // The record as version 2 wrote it for a client without a user name: "user name LF mountpoint" at the end.
  std::string key, value;
  ASSERT_TRUE(rig->store.scan(session::keys::kSession, [&](ByteView k, ByteView v) {
    key = k;
    value = v;
    return true;
  }));
  // Before the owner, a record has: version, client id, expiry, time, and four numbers of the queue.
  Reader in(value);
  in.varint();
  in.sized();
  in.varint();
  in.fixed<int64_t>();
  for (int number = 0; number < 4; ++number) in.varint();
  value = value.substr(0, value.size() - in.rest().size()) + std::string("\x01\n", 2);
  value[0] = 2;
  port::WriteBatch batch;
  batch.put(key, value);
  ASSERT_TRUE(rig->store.write(std::move(batch), true));
  rig->start();
  EXPECT_THAT(login("id=s" + kAlice + kKept), HasSubstr("present=1"));
  last->drop();
  rig->run();
  EXPECT_THAT(login("id=s" + kMallory + kKept), HasSubstr("not_authorized"));
  EXPECT_THAT(login("id=s" + kKept), HasSubstr("not_authorized"));
  EXPECT_THAT(login("id=s" + kAlice + kKept), HasSubstr("present=1"));
}

TEST_P(Ownership, an_expired_session_belongs_to_nobody) {
  open();
  leave_message("id=s" + kAlice);
  rig->restart();
  rig->advance(1001s);
  in("id=s" + kMallory);
}

TEST_P(Ownership, a_client_id_in_a_rule_gives_no_topics_of_the_broker) {
  security::PolicyData data;
  security::Rule own{security::Permission::allow, security::Action::all, {}, {}, {}, {}};
  own.topics.push_back(*security::parse_topic_rule("%c/#"));
  data.rules = {own};
  data.no_match = security::Permission::deny;
  options.security.policy = std::make_shared<security::Policy>(data);
  options.sys_interval = 1s;
  open();
  MqttClient& c = in("v=5 id=$SYS");
  EXPECT_THAT(say(c, "subscribe id=1 filter=$SYS/#:0"), ElementsAre("suback id=1 not_authorized"));
  MqttClient& d = in("v=5 id=d");
  EXPECT_THAT(say(d, "subscribe id=1 filter=d/#:0"), ElementsAre("suback id=1 success"));
}

}  // namespace
}  // namespace ph::broker

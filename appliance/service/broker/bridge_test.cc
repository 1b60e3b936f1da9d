// Bridges of other brokers, and the subscriptions that clients of the same machine may make.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "support/broker_rig.h"
#include "support/plain_crypto.h"

namespace ph::broker {
namespace {

using test::BrokerRig;
using test::MqttClient;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

const std::string kState = "$SYS/broker/connection/edge/state";

class Bridge : public testing::Test {
 protected:
  void open(security::PolicyData data = {}) {
    options.security.crypto = &crypto;
    options.security.policy = std::make_shared<security::Policy>(std::move(data));
    rig = std::make_unique<BrokerRig>(1, options);
  }
  MqttClient& connect(const std::string& line, const std::string& connack = "reason=success") {
    MqttClient& c = rig->connect(line);
    EXPECT_THAT(c.take(), ElementsAre(HasSubstr(connack))) << line;
    return c;
  }
  std::vector<std::string> say(MqttClient& c, const std::string& line) {
    c.send(line);
    rig->run();
    return c.take();
  }

  test::PlainCrypto crypto;
  BrokerOptions options;
  std::unique_ptr<BrokerRig> rig;
};

TEST_F(Bridge, announces_its_state_in_every_version) {
  open();
  MqttClient& watcher = connect("v=4 id=w");
  say(watcher, "subscribe id=1 filter=$SYS/broker/connection/+/state:1");
  for (const char* version : {"v=3 bridge", "v=4 bridge", "v=5"}) {
    MqttClient& edge = connect(std::string(version) + " id=edge will_qos=1 will_retain will=" + kState + ":0");
    say(edge, "publish topic=" + kState + " qos=1 id=1 retain payload=1");
    EXPECT_THAT(test::payloads(watcher.take()), ElementsAre("1")) << version;
    edge.drop();
    rig->run();
    EXPECT_THAT(test::payloads(watcher.take()), ElementsAre("0")) << version;
  }
  MqttClient& late = connect("v=4 id=late");
  late.send("subscribe id=1 filter=$SYS/broker/connection/#:1");
  rig->run();
  EXPECT_THAT(test::payloads(late.take()), ElementsAre("0")) << "retained";
}

TEST_F(Bridge, owns_no_other_topic_below_sys_and_others_own_none) {
  open();
  connect("v=4 id=other bridge will_retain will=" + kState + ":0", "not_authorized");
  connect("v=4 id=other will_retain will=" + kState + ":0", "not_authorized");
  connect("v=5 id=other will_retain will=" + kState + ":0", "not_authorized");
  MqttClient& watcher = connect("v=4 id=w");
  say(watcher, "subscribe id=1 filter=$SYS/#:0");
  MqttClient& edge = connect("v=4 id=edge bridge");
  EXPECT_THAT(say(edge, "publish topic=$SYS/broker/version qos=1 id=1 payload=x"), ElementsAre("puback id=1"));
  EXPECT_THAT(say(edge, "publish topic=$SYS qos=1 id=2 payload=x"), ElementsAre("puback id=2"));
  MqttClient& plain = connect("v=5 id=plain");
  EXPECT_THAT(say(plain, "publish topic=$SYS/broker/connection/plain/state qos=1 id=1 payload=x"),
              ElementsAre("puback id=1 reason=not_authorized"));
  EXPECT_THAT(watcher.take(), ElementsAre(testing::HasSubstr("/clients/edge/connected"),
                                          testing::HasSubstr("/clients/plain/connected")));
}

TEST_F(Bridge, may_announce_its_state_unless_a_rule_denies_it) {
  security::PolicyData strict;
  strict.no_match = security::Permission::deny;
  open(strict);
  connect("v=4 id=edge bridge will=" + kState + ":0");
  security::Rule deny{security::Permission::deny, security::Action::publish, {}, {}, {}, {}};
  deny.topics.push_back(*security::parse_topic_rule("$SYS/#"));
  strict.rules = {deny};
  open(strict);
  connect("v=4 id=edge bridge will=" + kState + ":0", "not_authorized");
}

TEST_F(Bridge, receives_no_message_of_its_own_and_keeps_the_retain_flag) {
  open();
  MqttClient& edge = connect("v=4 id=edge bridge");
  say(edge, "subscribe id=1 filter=t:1 filter=$share/g/s:1");
  say(edge, "publish topic=t qos=1 id=1 payload=own");
  MqttClient& p = connect("v=4 id=p");
  say(p, "publish topic=t qos=1 id=1 retain payload=other");
  EXPECT_THAT(edge.take(), ElementsAre("publish topic=t qos=1 id=1 retain payload=other"));
}

TEST_F(Bridge, unknown_levels_are_answered_in_version_3) {
  open();
  for (const char* level : {"06", "03", "85", "ff"}) {
    MqttClient& raw = rig->open();
    raw.read_as(mqtt::Version::v311);
    raw.send_raw(test::packet_bytes(std::string("hex 10 0c 00 04 4d 51 54 54 ") + level + " 02 00 00 00 00",
                                    mqtt::Version::v311));
    rig->run();
    EXPECT_THAT(raw.take(), ElementsAre("connack present=0 reason=unsupported_protocol_version")) << level;
    EXPECT_TRUE(raw.closed());
  }
}

// --- subscriptions to everything

TEST_F(Bridge, clients_of_this_machine_may_subscribe_to_everything) {
  options.listeners.push_back({{"127.0.0.1", 1883}, nullptr, 100, true});
  open();
  EXPECT_THAT(say(connect("v=4 id=a"), "subscribe id=1 filter=#:0 filter=$SYS/#:0 filter=+/#:0"),
              ElementsAre("suback id=1 success success success"));
  for (const bool proxy : {false, true}) {
    options.listeners[0].endpoint.host = proxy ? "127.0.0.1" : "0.0.0.0";
    options.listeners[0].proxy_protocol.on = proxy;
    open();
    EXPECT_THAT(say(connect("v=4 id=a"), "subscribe id=1 filter=#:0 filter=$SYS/#:0 filter=+/#:0"),
                ElementsAre("suback id=1 unspecified_error unspecified_error unspecified_error"));
  }
}

TEST_F(Bridge, rules_of_the_configuration_hold_for_clients_of_this_machine) {
  security::PolicyData data;
  security::Rule deny{security::Permission::deny, security::Action::subscribe, {}, {}, {}, {}};
  deny.topics.push_back(*security::parse_topic_rule("secret/#"));
  data.rules = {deny};
  open(data);
  EXPECT_THAT(say(connect("v=4 id=a"), "subscribe id=1 filter=#:0 filter=$SYS/#:0"),
              ElementsAre("suback id=1 unspecified_error success"));
  data = {};
  data.no_match = security::Permission::deny;
  open(data);
  EXPECT_THAT(say(connect("v=4 id=a"), "subscribe id=1 filter=#:0"), ElementsAre("suback id=1 unspecified_error"));
}

}  // namespace
}  // namespace ph::broker

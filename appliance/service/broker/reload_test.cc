// Changes of the options while clients are connected (Broker::prepare()).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "support/broker_rig.h"

namespace ph::broker {
namespace {

using test::BrokerRig;
using test::MqttClient;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

class BrokerReload : public testing::TestWithParam<size_t> {
 protected:
  BrokerReload() {
    options.listeners.push_back({{"127.0.0.1", 1883}, nullptr});
    options.listeners.back().name = "plain";
  }
  BrokerRig& rig() {
    if (!rig_) rig_ = std::make_unique<BrokerRig>(GetParam(), options);
    return *rig_;
  }
  /// Applies `options`.
  Result<> reload() {
    PH_ASSIGN(port::Task change, rig().broker->prepare(options, rig().client_network));
    change();
    rig().run();
    return {};
  }
  /// Connects to the port. Returns the answer; "refused" if there is no listener.
  std::string connect(const std::string& line, uint16_t port = 1883) {
    rig().clients.push_back(std::make_unique<MqttClient>(rig().client_network, port::Endpoint{"127.0.0.1", port}));
    last = rig().clients.back().get();
    last->send("connect " + line);
    rig().run();
    const auto lines = last->take();
    return lines.empty() && last->closed() ? "refused" : lines.at(0);
  }
  std::vector<std::string> say(MqttClient& client, const std::string& line) {
    client.send(line);
    rig().run();
    return client.take();
  }

  BrokerOptions options;
  MqttClient* last = nullptr;

 private:
  std::unique_ptr<BrokerRig> rig_;
};
INSTANTIATE_TEST_SUITE_P(Broker, BrokerReload, testing::Values(1, 3),
                         [](const auto& p) { return std::to_string(p.param) + "_workers"; });

TEST_P(BrokerReload, limits_of_connack_hold_for_the_connection) {
  connect("id=old");
  MqttClient& old = *last;
  options.channel.qos_max = 0;
  options.channel.retain_available = false;
  options.channel.topic_alias_max = 1;
  options.channel.awaiting_rel_max = 7;
  ASSERT_TRUE(reload());
  EXPECT_THAT(connect("id=new"), HasSubstr("receive_maximum=7 topic_alias_maximum=1"));
  MqttClient& fresh = *last;
  EXPECT_THAT(say(old, "publish topic=t qos=1 id=1 payload=x retain"), ElementsAre(HasSubstr("puback id=1")));
  EXPECT_FALSE(old.closed());
  fresh.send("publish topic=t qos=1 id=1 payload=x");
  rig().run();
  EXPECT_TRUE(fresh.closed());
}

TEST_P(BrokerReload, limits_of_the_broker_hold_for_all) {
  connect("id=c");
  MqttClient& client = *last;
  EXPECT_THAT(say(client, "subscribe id=1 filter=a:0"), ElementsAre(Not(HasSubstr("quota"))));
  options.subscriptions_max = 1;
  options.delayed_max = 0;
  options.retained_messages_per_user_max = 1;
  options.sessions.total = 1;
  ASSERT_TRUE(reload());
  EXPECT_THAT(say(client, "subscribe id=2 filter=b:0"), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(say(client, "publish topic=$delayed/5/t qos=1 id=3 payload=x"), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(say(client, "publish topic=t qos=1 id=4 payload=x retain"), ElementsAre(Not(HasSubstr("quota"))));
  EXPECT_THAT(say(client, "publish topic=u qos=1 id=5 payload=x retain"), ElementsAre(HasSubstr("quota_exceeded")));
  EXPECT_THAT(connect("id=more"), HasSubstr("quota_exceeded"));
}

TEST_P(BrokerReload, rewrites_and_automatic_subscriptions_change) {
  connect("id=old");
  MqttClient& old = *last;
  say(old, "subscribe id=1 filter=new/#:0");
  options.rewrites.push_back({topics::RewriteRule::On::publish, "old/#", "new/{1}"});
  options.auto_subscriptions.push_back({"new/#"});
  ASSERT_TRUE(reload());
  connect("id=new");
  MqttClient& fresh = *last;
  EXPECT_THAT(say(old, "publish topic=old/x payload=1"), ElementsAre("publish topic=new/x payload=1"));
  EXPECT_THAT(fresh.take(), ElementsAre("publish topic=new/x payload=1"));
  options.rewrites.clear();
  ASSERT_TRUE(reload());
  EXPECT_THAT(say(old, "publish topic=old/x payload=2"), IsEmpty());
}

TEST_P(BrokerReload, listeners_come_move_and_go_with_their_clients) {
  connect("id=a");
  MqttClient& a = *last;
  options.listeners.push_back({{"127.0.0.1", 1884}, nullptr});
  options.listeners.back().name = "second";
  ASSERT_TRUE(reload());
  EXPECT_THAT(connect("id=b", 1884), HasSubstr("success"));
  MqttClient& b = *last;
  std::swap(options.listeners[0].endpoint, options.listeners[1].endpoint);
  ASSERT_TRUE(reload());
  options.listeners[1].endpoint.port = 1885;
  ASSERT_TRUE(reload());
  EXPECT_EQ(connect("id=c", 1883), "refused");
  EXPECT_THAT(connect("id=c", 1885), HasSubstr("success"));
  EXPECT_THAT(say(a, "pingreq"), ElementsAre("pingresp"));
  EXPECT_THAT(say(b, "pingreq"), ElementsAre("pingresp"));
  options.listeners[1].name = "renamed";
  ASSERT_TRUE(reload());
  EXPECT_THAT(say(b, "pingreq"), ElementsAre("pingresp"));
  options.listeners.pop_back();
  ASSERT_TRUE(reload());
  EXPECT_TRUE(b.closed() && last->closed());
  EXPECT_THAT(b.take(), ElementsAre(HasSubstr("administrative_action")));
  EXPECT_EQ(connect("id=c", 1885), "refused");
  EXPECT_THAT(connect("id=c", 1884), HasSubstr("success"));
  EXPECT_THAT(say(a, "pingreq"), ElementsAre("pingresp"));
}

TEST_P(BrokerReload, options_of_a_listener_change_for_its_clients) {
  connect("id=a");
  MqttClient& a = *last;
  options.listeners[0].messages_rate = 10;
  ASSERT_TRUE(reload());
  for (int i = 1; i <= 30; ++i) a.send("publish topic=t payload=x");
  rig().run();
  EXPECT_GE(rig().broker->stats().throttled, 1U);
  EXPECT_FALSE(a.closed());
  connect("id=anonymous");
  MqttClient& anonymous = *last;
  options.listeners[0].allow_anonymous = false;
  ASSERT_TRUE(reload());
  EXPECT_THAT(connect("id=b"), HasSubstr("not_authorized"));
  EXPECT_TRUE(anonymous.closed());
}

TEST_P(BrokerReload, an_address_in_use_changes_nothing) {
  connect("id=a");
  const auto taken = rig().client_network.listen({"127.0.0.1", 1999}, {}, [](auto&&) { return nullptr; });
  ASSERT_TRUE(taken);
  options.subscriptions_max = 0;
  options.listeners.push_back({{"127.0.0.1", 1999}, nullptr});
  options.listeners.back().name = "second";
  const auto refused = reload();
  ASSERT_FALSE(refused);
  EXPECT_THAT(refused.error().to_string(), HasSubstr("[[listener]] second, key bind: "));
  EXPECT_THAT(say(*last, "subscribe id=1 filter=a:0"), ElementsAre(Not(HasSubstr("quota"))));
  EXPECT_THAT(connect("id=b"), HasSubstr("success"));
}

}  // namespace
}  // namespace ph::broker

#include "service/admin/messages_api.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "codec/mqtt/properties.h"
#include "support/api_fixture.h"

namespace ph::admin {
namespace {

using testing::HasSubstr;
using testing::StartsWith;

/// Has prepared rows, and keeps the published messages.
struct Messages final : port::MessageDirectory {
  void topics(const std::string& filter, const port::ListPage&, std::function<void(port::TopicList)> answer) override {
    port::TopicList out;
    if (filter.empty() || filter == "a/+") out.rows.push_back({"a/+"});
    answer(std::move(out));
  }
  void retained(const std::string& filter, const port::ListPage&,
                std::function<void(port::RetainedList)> answer) override {
    asked = filter;
    port::RetainedList out;
    out.rows.push_back({"a/b", 1, 3, WallTime{}});
    answer(std::move(out));
  }
  void retained_message(const std::string& topic,
                        std::function<void(std::optional<port::RetainedRow>)> answer) override {
    if (topic != "a/b") return answer(std::nullopt);
    answer(port::RetainedRow{topic, 1, 3, WallTime{}, WallTime{} + 60s, Slice(std::string("\x00\x01\xff", 3))});
  }
  void publish(port::Message message, std::function<void(Result<bool> received)> answer) override {
    published.push_back(std::move(message));
    answer(outcome);
  }
  std::string asked;
  std::vector<port::Message> published;
  Result<bool> outcome = true;
};

struct MessagesApiTest : testing::Test {
  MessagesApiTest() { api.add_routes(router); }
  std::string ask(const std::string& method, const std::string& target, const std::string& body = {}) {
    return admin::ask(router, method, "/api/v5/" + target, body);
  }
  Messages messages;
  MessagesApi api{messages, "gw"};
  http::Router router;
};

TEST_F(MessagesApiTest, lists_topics_and_retained_messages) {
  EXPECT_EQ(ask("GET", "topics"),
            R"(200 {"data":[{"topic":"a/+","node":"gw"}],"meta":{"limit":100,"hasnext":false,"page":1}})");
  EXPECT_EQ(ask("GET", "topics/a%2F%2B"), R"(200 {"topic":"a/+","node":"gw"})");
  EXPECT_THAT(ask("GET", "topics/a%2Fb"), StartsWith("404"));
  EXPECT_THAT(ask("GET", "mqtt/retainer/messages"), HasSubstr(R"({"topic":"a/b","qos":1,"publish_at":"1970-01-01T)"));
  EXPECT_EQ(messages.asked, "") << "# would not match $custom/x";
  ask("GET", "mqtt/retainer/messages?topic=a/%23");
  EXPECT_EQ(messages.asked, "a/#");
  for (const char* wrong : {"a%23", "$share/g/a", ""})
    EXPECT_THAT(ask("GET", std::string("mqtt/retainer/messages?topic=") + wrong), StartsWith("400")) << wrong;
  EXPECT_THAT(ask("GET", "mqtt/retainer/message/a%2Fb"), HasSubstr(R"("expires_at":"1970-01-01T00:01:00Z")"));
  EXPECT_THAT(ask("GET", "mqtt/retainer/message/a%2Fb"), HasSubstr(R"("payload":"AAH/")"));
  EXPECT_THAT(ask("GET", "mqtt/retainer/message/x"), StartsWith("404"));
}

TEST_F(MessagesApiTest, removes_a_retained_message_by_an_empty_one) {
  EXPECT_THAT(ask("DELETE", "mqtt/retainer/message/x"), StartsWith("404"));
  EXPECT_THAT(ask("DELETE", "mqtt/retainer/message/$SYS%2Fx"), StartsWith("400"));
  EXPECT_TRUE(messages.published.empty());
  EXPECT_EQ(ask("DELETE", "mqtt/retainer/message/a%2Fb"), "204 ");
  ASSERT_EQ(messages.published.size(), 1u);
  EXPECT_TRUE(messages.published[0].retain && messages.published[0].payload.empty());
}

TEST_F(MessagesApiTest, publishes_with_all_that_mqtt_has) {
  EXPECT_THAT(ask("POST", "publish", R"({"topic":"t","payload":"AP8=","payload_encoding":"base64","qos":2,"retain":true,
      "clientid":"x","properties":{"message_expiry_interval":0,"content_type":"text","user_properties":{"k":"v"}}})"),
              StartsWith(R"(200 {"id":")"));
  ASSERT_EQ(messages.published.size(), 1u);
  const port::Message& m = messages.published[0];
  EXPECT_EQ(m.topic, "t");
  EXPECT_EQ(m.payload.view(), std::string_view("\x00\xff", 2));
  EXPECT_EQ(m.qos, 2);
  EXPECT_TRUE(m.retain);
  EXPECT_EQ(m.expiry_seconds_plus_one, 1u);
  EXPECT_TRUE(mqtt::forwardable(m.properties));
  EXPECT_THAT(m.properties, HasSubstr("text"));
  std::string pairs;
  mqtt::for_each_user_property(m.properties, [&](ByteView name, ByteView value) { pairs.append(name).append(value); });
  EXPECT_EQ(pairs, "kv");
}

TEST_F(MessagesApiTest, reports_messages_that_nothing_received) {
  const std::string message = R"({"topic":"t","payload":""})";
  messages.outcome = false;
  EXPECT_EQ(ask("POST", "publish", message), R"(202 {"reason_code":16,"message":"no_matching_subscribers"})");
  EXPECT_THAT(ask("POST", "publish/bulk", "[" + message + "]"), StartsWith("202 ["));
  messages.outcome = fail("broker.busy", "full");
  EXPECT_THAT(ask("POST", "publish", message), StartsWith("503"));
  EXPECT_THAT(ask("POST", "publish/bulk", "[" + message + "," + message + "]"), StartsWith("503 [{"));
}

TEST_F(MessagesApiTest, publishes_nothing_of_an_invalid_request) {
  const std::string valid = R"({"topic":"t","payload":"x"})";
  for (const char* wrong : {"",
                            "[]",
                            "{}",
                            R"({"topic":"t"})",
                            R"({"topic":"a/#","payload":""})",
                            R"({"topic":"","payload":""})",
                            R"({"topic":"$SYS/x","payload":""})",
                            R"({"topic":"$delayed/5/$SYS/x","payload":""})",
                            R"({"topic":"t","payload":"","qos":3})",
                            R"({"topic":"t","payload":"","qos":"1"})",
                            R"({"topic":"t","payload":"","retain":1})",
                            R"({"topic":"t","payload":"?","payload_encoding":"base64"})",
                            R"({"topic":"t","payload":"","payload_encoding":"hex"})",
                            R"({"topic":"t","payload":"","other":1})",
                            R"({"topic":"t","payload":"","properties":{"other":1}})",
                            R"({"topic":"t","payload":"","properties":1})",
                            R"({"topic":"t","payload":"","properties":{"response_topic":1}})",
                            R"({"topic":"t","payload":"","properties":{"response_topic":"a\u0000"}})",
                            R"({"topic":"t","payload":"","properties":{"message_expiry_interval":-1}})",
                            R"({"topic":"t","payload":"","properties":{"user_properties":{"a":1}}})"}) {
    EXPECT_THAT(ask("POST", "publish", wrong), StartsWith("400")) << wrong;
    EXPECT_THAT(ask("POST", "publish/bulk", "[" + valid + "," + wrong + "]"), StartsWith("400")) << wrong;
  }
  EXPECT_THAT(ask("POST", "publish/bulk", "[]"), StartsWith("400"));
  EXPECT_TRUE(messages.published.empty());
}

}  // namespace
}  // namespace ph::admin

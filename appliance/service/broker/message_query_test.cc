// Topics, retained messages and publishing for operators.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "support/broker_rig.h"
#include "support/single_tap.h"

namespace ph::broker {
namespace {

using test::BrokerRig;
using test::MqttClient;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::SizeIs;

/// Takes messages below "events/", or refuses them.
struct MessageList final : test::SingleTap {
  bool matches(std::string_view topic) const override { return topic.starts_with("events/"); }
  void take_one(port::Message message, port::MessageRun::Entries, Done done) override {
    if (!refuses) taken.push_back(message.topic);
    done(refuses ? fail("spool.full", "no room") : Result<>());
  }
  std::vector<std::string> taken;
  bool refuses = false;
};

class MessageQueries : public testing::TestWithParam<size_t> {
 protected:
  Result<bool> publish(const std::string& topic, const std::string& payload = "x", bool retain = false) {
    std::optional<Result<bool>> out;
    port::Message message;
    message.topic = topic;
    message.payload = Slice(payload);
    message.retain = retain;
    rig.broker->message_query().publish(std::move(message), [&](Result<bool> received) { out = std::move(received); });
    rig.run();
    return out.value_or(fail("test.unanswered"));
  }
  port::TopicList topics(const std::string& filter, const port::ListPage& page) {
    port::TopicList out;
    rig.broker->message_query().topics(filter, page, [&](port::TopicList got) { out = std::move(got); });
    rig.run();
    return out;
  }
  std::vector<std::string> retained(const std::string& filter, size_t rows_max, size_t skip = 0) {
    std::vector<std::string> out;
    port::ListPage page{.rows_max = rows_max, .skip = skip};
    for (bool more = true; more; page.skip = 0) {
      port::RetainedList list;
      rig.broker->message_query().retained(filter, page, [&](port::RetainedList got) { list = std::move(got); });
      rig.run();
      EXPECT_LE(list.rows.size(), rows_max);
      for (const port::RetainedRow& row : list.rows) out.push_back(row.topic);
      more = list.more && !list.rows.empty();
      if (more) page.after = list.rows.back().position();
    }
    return out;
  }

  MessageList tap;
  BrokerRig rig{GetParam(), {}, &tap};
};
INSTANTIATE_TEST_SUITE_P(Workers, MessageQueries, testing::Values(1, 3));

TEST_P(MessageQueries, lists_the_filters_of_all_workers_in_pages) {
  for (int i = 0; i < 4; ++i) {
    MqttClient& c = rig.connect("id=c" + std::to_string(i));
    c.send("subscribe id=1 filter=t/" + std::to_string(i) + ":0 filter=same/+:0");
  }
  rig.run();
  std::vector<std::string> all;
  port::ListPage page{.rows_max = 2};
  for (bool more = true; more;) {
    const port::TopicList list = topics("", page);
    EXPECT_EQ(list.count, 5U);
    for (const port::TopicRow& row : list.rows) all.push_back(row.filter);
    more = list.more;
    if (more) page.after = list.rows.back().position();
  }
  EXPECT_THAT(all, ElementsAre("same/+", "t/0", "t/1", "t/2", "t/3"));
  EXPECT_THAT(topics("", {.rows_max = 9, .skip = 4}).rows, SizeIs(1));
  EXPECT_THAT(topics("same/+", {}).rows, SizeIs(1));
  EXPECT_THAT(topics("same/x", {}).rows, IsEmpty());
}

TEST_P(MessageQueries, lists_retained_messages_by_filter) {
  for (const char* topic : {"a", "a/b", "a/b/c", "a-b", "x/b"}) EXPECT_TRUE(publish(topic, "payload", true));
  for (const size_t rows_max : {1, 2, 10}) {
    EXPECT_THAT(retained("#", rows_max), ElementsAre("a", "a/b", "a/b/c", "a-b", "x/b"));
    EXPECT_THAT(retained("a/#", rows_max), ElementsAre("a", "a/b", "a/b/c"));
    EXPECT_THAT(retained("+/b", rows_max), ElementsAre("a/b", "x/b"));
    EXPECT_THAT(retained("none", rows_max), IsEmpty());
  }
  EXPECT_THAT(retained("#", 10, 3), ElementsAre("a-b", "x/b"));
  std::optional<port::RetainedRow> found;
  const auto find = [&](const std::string& topic) {
    rig.broker->message_query().retained_message(topic, [&](auto row) { found = std::move(row); });
    rig.run();
    return found.has_value();
  };
  ASSERT_TRUE(find("a/b"));
  EXPECT_EQ(found->payload.view(), "payload");
  EXPECT_EQ(found->payload_bytes, 7u);
  EXPECT_TRUE(publish("a/b", "", true));
  EXPECT_FALSE(find("a/b"));
}

TEST_P(MessageQueries, reads_many_retained_messages_in_steps) {
  for (int i = 0; i < 9000; ++i) {
    port::Message message;
    message.topic = "t/" + std::to_string(i);
    message.payload = Slice(std::string("x"));
    message.retain = true;
    rig.broker->message_query().publish(std::move(message), [](const Result<bool>&) {});
    if (i % 500 == 0) rig.run();
  }
  rig.run();
  EXPECT_THAT(retained("t/8999", 10), ElementsAre("t/8999"));
  EXPECT_THAT(retained("+/+", 5000), SizeIs(9000));
}

TEST_P(MessageQueries, publishes_to_subscribers_and_routes) {
  EXPECT_EQ(publish("t").value_or(true), false) << "nothing receives it";
  MqttClient& c = rig.connect("id=c");
  c.send("subscribe id=1 filter=t:0 filter=events/#:0");
  rig.run();
  c.take();
  EXPECT_TRUE(publish("t").value_or(false));
  EXPECT_THAT(c.take(), ElementsAre(HasSubstr("topic=t ")));
  EXPECT_TRUE(publish("events/a").value_or(false));
  EXPECT_THAT(tap.taken, ElementsAre("events/a"));
  EXPECT_THAT(c.take(), SizeIs(1));
  tap.refuses = true;
  EXPECT_FALSE(publish("events/a").has_value()) << "so that the caller repeats it";
  EXPECT_THAT(c.take(), IsEmpty());
}

}  // namespace
}  // namespace ph::broker

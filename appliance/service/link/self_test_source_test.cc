#include "service/link/self_test_source.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "service/link/upstream.h"
#include "support/link_receiver.h"

namespace ph::relay {
namespace {

using testing::HasSubstr;
using testing::IsEmpty;

const NodeId kTester = Random(20).node_id();

struct SelfTestTest : testing::Test, test::LinkReceiver {
  ~SelfTestTest() override {
    upstream.reset();
    stop();
  }
  void connect_upstream() {
    UpstreamOptions options{.name = "fra", .addresses = {{link_at, 1}}};
    options.self = kTester;
    options.node_name = "edge";
    options.site = "ams";
    upstream = std::make_unique<Upstream>(std::move(options), loop, network, std::vector<port::EventSource*>{&source});
    upstream->start();
    settle();
  }
  void send(const std::string& category) {
    outcome.reset();
    source.send(category, 5s, [this](const SelfTestSource::Outcome& o) { outcome = o; });
    settle();
  }
  std::vector<std::string> received_files() {
    std::vector<std::string> out;
    for (const std::string& path : files.paths())
      if (path.starts_with("/far/events/")) out.push_back(path);
    return out;
  }

  SelfTestSource source{"all", "fra", kTester, loop};
  std::unique_ptr<Upstream> upstream;
  std::optional<SelfTestSource::Outcome> outcome;
};

TEST_F(SelfTestTest, arrives_and_leaves_no_trace) {
  start({});
  connect_upstream();
  for (int i = 0; i < 3; ++i) {
    send("clicks");
    ASSERT_TRUE(outcome);
    EXPECT_EQ(outcome->receiver, link_at.to_string());
    EXPECT_TRUE(outcome->accepted && outcome->arrived);
    EXPECT_EQ(outcome->refused, "");
  }
  EXPECT_EQ(intake->counters().events + intake->counters().gaps + intake->counters().duplicates, 0u);
  EXPECT_THAT(intake->gaps(), IsEmpty());
  EXPECT_THAT(received_files(), IsEmpty());
  settle();
  EXPECT_EQ(intake->streams(), 0u);
}

TEST_F(SelfTestTest, has_not_arrived_before_the_end_of_the_path_has_it) {
  start({.passes_on = true});
  connect_upstream();
  send("clicks");
  EXPECT_FALSE(outcome);
  EXPECT_EQ(log->durable_events(), 0u);
  auto cursor = log->read_from(log->first_sequence());
  const auto record = cursor->next().value();
  ASSERT_TRUE(record);
  EXPECT_EQ(event::decode(record->block).value().category, "clicks");
  intake->far_reached("default", {0, log->durable_end()});
  settle();
  ASSERT_TRUE(outcome);
  EXPECT_TRUE(outcome->arrived);
}

TEST_F(SelfTestTest, returns_the_reason_of_a_refusal) {
  start({});
  connect_upstream();
  send("a/b");
  ASSERT_TRUE(outcome);
  EXPECT_THAT(outcome->refused, HasSubstr("slash"));
  EXPECT_EQ(intake->counters().rejected, 0u);
}

TEST_F(SelfTestTest, ends_if_no_receiver_answers_and_works_later) {
  connect_upstream();
  send("clicks");
  EXPECT_FALSE(outcome);
  EXPECT_TRUE(source.busy());
  settle(5s);
  ASSERT_TRUE(outcome);
  EXPECT_FALSE(outcome->accepted);
  start({});
  settle(60s);
  send("clicks");
  ASSERT_TRUE(outcome);
  EXPECT_TRUE(outcome->arrived);
}

}  // namespace
}  // namespace ph::relay

#include "service/agent/marked_lines.h"

#include <gtest/gtest.h>

#include "support/agent_bench.h"

namespace ph::agent {
namespace {

TEST(MarkedLines, waits_for_the_acknowledgement_of_present_lines_only) {
  test::AgentBench b;
  b.start();
  b.append("x.log", "one\n");
  ASSERT_TRUE(b.agent->running());
  b.agent->scan([] {});
  port::EventSource::Mark mark = b.puller().source.mark();
  EXPECT_FALSE(mark());
  ASSERT_TRUE(b.puller().pull());
  b.append("x.log", "two\n");
  b.append("y.log", "three\n");
  b.notice();
  EXPECT_FALSE(mark());
  ASSERT_TRUE(b.puller().ack());
  EXPECT_TRUE(mark());
  EXPECT_FALSE(b.puller().source.mark()());
}

TEST(MarkedLines, waits_for_a_backlog_and_ends_although_it_grows) {
  test::AgentBench b;
  b.files.make_directories(b.at("a")).value();
  int files = 0;
  const auto add_file = [&] {
    b.append("a/" + std::to_string(100'000 + files) + ".log", test::numbered("n", files, 1));
    ++files;
  };
  while (files < 600) add_file();
  b.start();
  port::EventSource::Mark mark = b.puller().source.mark();
  while (!mark()) {
    ASSERT_LT(files, 3000);
    for (int i = 0; i < 50; ++i) {
      add_file();
      if (b.puller().pull()) b.puller().ack();
    }
    b.pass(500ms, false);  // files that have overtaken the backlog get their turns after five seconds
  }
  const std::set<std::string> arrived(b.far().lines.begin(), b.far().lines.end());
  for (const std::string& line : test::lines_of("a", test::numbered("n", 0, 600)))
    ASSERT_TRUE(arrived.contains(line)) << line;
  EXPECT_GT(b.puller().source.counters().unread_bytes, 0U);
}

}  // namespace
}  // namespace ph::agent

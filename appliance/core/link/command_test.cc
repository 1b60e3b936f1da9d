#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "codec/mqtt/text.h"
#include "core/link/command_grant.h"
#include "core/link/command_stream.h"

namespace ph::link {
namespace {

std::vector<std::string> all_paths(const std::vector<std::string>& levels, size_t depth) {
  std::vector<std::string> out = levels;
  for (size_t i = 0; mqtt::topic_levels(out[i]) < depth; ++i)
    for (const std::string& level : levels) out.push_back(out[i] + "/" + level);
  std::erase_if(out, [](const std::string& path) { return !mqtt::filter_valid(path); });
  return out;
}

TEST(CommandGrant, the_common_filter_matches_exactly_the_topics_of_both) {
  const auto filters = all_paths({"a", "$b", "", "+", "#"}, 3);
  const auto topics = all_paths({"a", "$b", ""}, 4);
  for (const std::string& a : filters)
    for (const std::string& b : filters) {
      const auto common = common_filter(a, b);
      ASSERT_TRUE(!common || mqtt::filter_valid(*common)) << a << " " << b;
      for (const std::string& topic : topics)
        ASSERT_EQ(common && mqtt::matches(*common, topic), mqtt::matches(a, topic) && mqtt::matches(b, topic))
            << a << " " << b << " " << topic;
    }
}

TEST(CommandGrant, a_wide_filter_gets_only_the_topics_of_its_name) {
  const Granted granted =
      grant_commands({{"shops/s1/door", 2}, {"#", 1}, {"shops/s2/#", 1}}, {"shops/{node}/#", "all/+"}, "s1");
  EXPECT_THAT(granted.filters, testing::ElementsAre(CommandFilter{"shops/s1/#", 2}, CommandFilter{"all/+", 1}));
  EXPECT_THAT(granted.denied, testing::ElementsAre("shops/s2/#"));
}

TEST(CommandStream, commands_arrive_in_pieces_of_any_size_with_their_remaining_life) {
  for (size_t piece = 1; piece < 100; ++piece) {
    CommandWriter writer;
    writer.add({{.id = 7, .topic = "a", .qos = 1, .life_ms = 5000}, Slice(std::string("open"))}, Instant());
    writer.add({{.topic = "late", .life_ms = 1000}, Slice(std::string("unsent"))}, Instant());
    EXPECT_FALSE(writer.acknowledge(1));
    CommandReader reader;
    std::vector<Command> got;
    for (std::string bytes; !(bytes = writer.next(piece, Instant() + 2s)).empty();) {
      ASSERT_LE(bytes.size(), piece);
      std::ranges::move(reader.read(bytes).value(), std::back_inserter(got));
    }
    ASSERT_EQ(got.size(), 2U);
    EXPECT_EQ(got[0].id, 7U);
    EXPECT_EQ(got[0].payload.view(), "open");
    EXPECT_EQ(got[0].life_ms, 3000U);
    EXPECT_EQ(got[1].life_ms, 0U);
    EXPECT_TRUE(got[1].payload.empty());
    EXPECT_TRUE(writer.acknowledge(2));
    EXPECT_FALSE(writer.acknowledge(1));
  }
}

TEST(CommandStream, an_excessive_size_and_a_missing_head_are_malformed) {
  EXPECT_FALSE(CommandReader().read(std::string(8, '\xFF')));
  EXPECT_FALSE(CommandReader().read(std::string(8, '\0')));
}

}  // namespace
}  // namespace ph::link

#include "service/link/peer_rules.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "base/fill_template.h"
#include "base/mask.h"
#include "base/random.h"
#include "codec/mqtt/text.h"

namespace ph::relay {
namespace {

/// Draws rules, names and topics from so few words that they often match.
struct DrawnRules {
  Random random;

  std::string one_of(const std::vector<std::string>& words) { return words[random.below(words.size())]; }
  std::string levels(const std::vector<std::string>& words) {
    std::string out = one_of(words);
    for (uint64_t more = random.below(3); more > 0; --more) out += "/" + one_of(words);
    return out;
  }
  std::vector<std::string> filters() {
    std::vector<std::string> out(random.below(4));
    for (std::string& filter : out) filter = levels({"a", "b", "+", "{node}", "$x", "a{node}"}) + one_of({"", "/#"});
    return out;
  }
  std::string mask() { return one_of({"a", "b", "ab", "a*", "*b", "*", "a*b", "ab*"}); }
  std::vector<PeerRule> rules() {
    std::vector<PeerRule> out(random.below(6));
    for (PeerRule& rule : out)
      rule = {.name = mask(),
              .categories = {mask(), mask()},
              .commands = filters(),
              .send_commands = filters(),
              .topics = filters()};
    return out;
  }
};

bool scan_matches(const std::vector<std::string>& filters, const std::string& name, const std::string& topic) {
  return std::ranges::any_of(filters, [&](const std::string& filter) {
    return (name != "+" || !filter.contains("{node}")) &&
           mqtt::matches(fill_template(filter, {{"{node}", name}}), topic);
  });
}

TEST(PeerRules, the_indexes_agree_with_a_scan) {
  size_t granted = 0;
  for (uint64_t seed = 1; seed <= 1000; ++seed) {
    DrawnRules draw{Random(seed)};
    const PeerRules rules(draw.rules());
    for (int i = 0; i < 40; ++i) {
      const std::string name = draw.one_of({"a", "b", "ab", "c", "+"});
      const std::string topic = draw.levels({"a", "b", "ab", "c", "$x"});
      SCOPED_TRACE(testing::Message() << "seed " << seed << ": " << name << " at " << topic);
      const auto first = std::ranges::find_if(rules.all(), [&](const auto& r) { return mask_matches(r.name, name); });
      const PeerRule* const rule = rules.find(name);
      ASSERT_EQ(rule, first == rules.all().end() ? nullptr : &*first);
      if (!rule) continue;
      const auto takes_topic = [&](const std::string& mask) { return mask_matches(mask, topic); };
      ASSERT_EQ(rules.in_categories(*rule, topic), std::ranges::any_of(rule->categories, takes_topic));
      ASSERT_EQ(rules.in_topics(*rule, name, topic), scan_matches(rule->topics, name, topic));
      ASSERT_EQ(rules.in_send_commands(*rule, name, topic), scan_matches(rule->send_commands, name, topic));
      granted += rules.in_topics(*rule, name, topic) ? 1 : 0;
    }
  }
  EXPECT_GT(granted, 1000U);
}

TEST(PeerRules, the_commands_of_others_exclude_those_of_the_node_itself) {
  const PeerRules rules({{.name = "till", .commands = {"tills/#"}}, {.name = "shop-*", .commands = {"to/{node}/#"}}});
  EXPECT_FALSE(rules.in_commands_of_others("shop-1", "to/shop-1/door"));
  EXPECT_TRUE(rules.in_commands_of_others("shop-1", "to/shop-2/door"));
  EXPECT_TRUE(rules.in_commands_of_others("shop-1", "tills/open"));
  EXPECT_FALSE(rules.in_commands_of_others("till", "tills/open"));
  EXPECT_FALSE(rules.in_commands_of_others("shop-1", "from/shop-2/door"));
}

}  // namespace
}  // namespace ph::relay

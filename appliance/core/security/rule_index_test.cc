#include "core/security/rule_index.h"

#include <gtest/gtest.h>

#include <set>

#include "base/random.h"
#include "core/security/policy.h"

namespace ph::security {
namespace {

std::string drawn_filter(Random& random, std::span<const ByteView> levels, size_t depth_max) {
  std::string out;
  for (size_t left = 1 + random.below(depth_max); left > 0; --left) {
    const ByteView level = levels[random.below(levels.size())];
    out.append(level).push_back('/');
    if (level == "#") break;
  }
  out.pop_back();
  return out.empty() ? "a" : out;
}

constexpr ByteView kTopicLevels[] = {"a", "b", "", "a-", "ab", "c", "u", "xc", "$a"};
constexpr ByteView kFilterLevels[] = {"a", "b", "", "a-", "ab", "c", "u", "xc", "$a", "+", "+", "#"};
constexpr ByteView kRuleLevels[] = {"a", "a", "b", "", "a-", "ab", "$a", "+", "#", "%c", "x%c", "${username}"};

std::vector<Rule> drawn_rules(Random& random) {
  std::vector<Rule> rules(random.below(60));
  for (Rule& rule : rules) {
    rule.permission = random.below(3) == 0 ? Permission::deny : Permission::allow;
    rule.action = static_cast<Action>(random.below(3));
    if (random.below(4) == 0) rule.username = random.below(2) == 0 ? "u" : "v";
    if (random.below(8) == 0) rule.client_id = "c";
    if (random.below(8) == 0) rule.name_has = "/";
    for (size_t left = random.below(40) == 0 ? 0 : 1 + random.below(2); left > 0; --left)
      rule.topics.push_back(
          *parse_topic_rule((random.below(8) == 0 ? "eq " : "") + drawn_filter(random, kRuleLevels, 4)));
  }
  return rules;
}

/// The rules of acl.h, applied to one rule after the other.
Ruling by_scan(const std::vector<Rule>& rules, const Identity& who, ByteView wanted, Action action) {
  for (const Rule& rule : rules) {
    const bool allows = rule.permission == Permission::allow;
    const auto fits = [&](const TopicRule& topic) {
      const Expanded own = expand(topic, who);
      if (!own.filter) return own.widening && !allows;
      if (topic.exact) return *own.filter == wanted;
      return allows || action == Action::publish ? covers(*own.filter, wanted) : intersects(*own.filter, wanted);
    };
    if (rule.concerns(who) && (rule.action == action || rule.action == Action::all) &&
        (rule.topics.empty() || std::ranges::any_of(rule.topics, fits)))
      return allows ? Ruling::allow : Ruling::deny;
  }
  return Ruling::open;
}

TEST(RuleIndex, gives_the_decisions_of_a_scan) {
  const Identity clients[] = {{"c", "u"}, {"c", std::nullopt}, {"a/b", "u"}, {"$a", "v"}, {"b", "+"}};
  std::set<Ruling> seen;
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    Random random(seed);
    PolicyData data;
    data.default_rules = false;
    data.rules = drawn_rules(random);
    const auto policy = std::make_shared<const Policy>(data);
    for (const Identity& who : clients) {
      Access access(policy, who, false);
      for (int i = 0; i < 30; ++i) {
        const std::string topic = drawn_filter(random, kTopicLevels, 4),
                          filter = drawn_filter(random, kFilterLevels, 4);
        const Ruling wanted = by_scan(data.rules, who, topic, Action::publish);
        ASSERT_EQ(access.ruling(topic, Action::publish), wanted) << "seed " << seed << ": " << topic;
        ASSERT_EQ(access.may_publish(topic), wanted != Ruling::deny) << "seed " << seed << ": " << topic;
        ASSERT_EQ(access.ruling(filter, Action::subscribe), by_scan(data.rules, who, filter, Action::subscribe))
            << "seed " << seed << ": " << filter;
        seen.insert(wanted);
      }
    }
  }
  EXPECT_EQ(seen.size(), 3U);
}

size_t visited(const std::vector<Rule>& rules, ByteView topic) {
  std::vector<PlacedRule> placed;
  placed.reserve(rules.size());
  for (const Rule& rule : rules) placed.emplace_back(placed.size(), &rule);
  size_t count = 0;
  RuleIndex(placed).visit_near(topic, [&](const RuleIndex::Entry&) { ++count; });
  return count;
}

TEST(RuleIndex, visits_few_of_many_patterns) {
  std::vector<Rule> rules(1000);
  for (size_t i = 0; i < rules.size(); ++i) rules[i].topics = {*parse_topic_rule("+/%c/t" + std::to_string(i) + "/#")};
  EXPECT_EQ(visited(rules, "plant/meter/t17/power"), 1U);
  EXPECT_EQ(visited(rules, "plant/meter/other"), 0U);
  EXPECT_EQ(visited(rules, "plant/#"), rules.size());
}

TEST(RuleIndex, finds_rules_that_are_deeper_than_its_keys) {
  std::string deep;
  for (int level = 0; level < 1000; ++level) deep += "a/";
  const std::vector<Rule> rules(5, {.topics = {*parse_topic_rule(deep + "b")}});
  EXPECT_EQ(visited(rules, deep + "b"), rules.size());
}

}  // namespace
}  // namespace ph::security

#include "core/security/lint.h"

#include <gtest/gtest.h>

#include "base/random.h"

namespace ph::security {
namespace {

/// Returns the answers of the broker's own evaluation to each request of a small world.
std::vector<bool> lint_world_answers(const PolicyData& data) {
  const auto policy = std::make_shared<const Policy>(data);
  std::vector<bool> out;
  for (const char* user : {"ann", "bob", "eve"}) {
    Access access(policy, {"id", user, {}}, false);
    for (const char* topic :
         {"a", "a/ann", "a/bob", "a/eve", "a/b", "a/x", "a/b/c", "b", "b/b", "x/b", "x", "$SYS/x"}) {
      out.push_back(access.may_publish(topic));
      out.push_back(access.may_subscribe(topic) && access.may_receive(topic));
    }
  }
  return out;
}

TEST(Lint, a_rule_with_a_fault_changes_no_answer_about_a_topic) {
  const std::vector<std::string> filters = {"#", "a/#", "a/+", "a/b", "+/b", "a/%u", "b/#", "a", "a/+/#", "$SYS/#"};
  Random random(7);
  size_t faults = 0;
  for (int round = 0; round < 3000; ++round) {
    PolicyData data;
    data.no_match_unchosen = random.below(2) == 0;
    data.no_match = data.no_match_unchosen ? Permission::allow : Permission::deny;
    data.reads = static_cast<Reads>(random.below(3));
    const Policy empty(data);
    data.rules.resize(1 + random.below(4));
    std::vector<const Rule*> rules;
    for (Rule& rule : data.rules) {
      rule.permission = static_cast<Permission>(random.below(2));
      rule.action = static_cast<Action>(random.below(3));
      if (random.below(3) == 0) rule.username = random.below(2) == 0 ? "ann" : "bob";
      rule.topics = {parse_topic_rule(filters[random.below(filters.size())]).value_or(TopicRule{})};
      rules.push_back(&rule);
    }
    for (const RuleFault& fault : lint_rules(empty, rules, rules.size())) {
      PolicyData without = data;
      const auto rule = without.rules.begin() + static_cast<ptrdiff_t>(fault.rule);
      if (!fault.remaining) {
        without.rules.erase(rule);
      } else if (rule->action = *fault.remaining; rule->action == Action::subscribe && data.reads == Reads::both) {
        Rule receiving = *rule;
        receiving.action = Action::receive;
        without.rules.insert(rule, receiving);
      }
      ASSERT_EQ(lint_world_answers(without), lint_world_answers(data)) << "round " << round << ": " << fault.message;
      ++faults;
    }
  }
  EXPECT_GT(faults, 500U);
}

TEST(Lint, finds_stray_characters_but_accepts_inner_spaces_and_joiners) {
  for (const char* text : {" a", "a ", "a /b", "a/ b", "a\tb", "a\u00A0b", "\uFEFFa", "a\u200B", "a\u202Eb", "a\u3000"})
    EXPECT_NE(stray_character(text), "") << text;
  for (const char* text : {"", "a/b", "living room/lamp", "\u6E29\u5EA6", "\u06CC\u200C\u0631"})
    EXPECT_EQ(stray_character(text), "") << text;
}

TEST(Lint, finds_foreign_patterns_but_accepts_the_names_of_real_systems) {
  for (const char* text : {"a,b", "m-1,m-2", "b?b", "^bob$", "s-[2-9]", "s-.*", "(a|b)", "!pay", "$all", "m\\d+"})
    EXPECT_NE(foreign_pattern(text, true), "") << text;
  for (const char* text :
       {"shop.*", "auth0|17", "HOST$", "[::1]", "PLANT\\dan", "CN=a,O=b", "geo/52.5,13.4/+", "$SYS/#"})
    EXPECT_EQ(foreign_pattern(text, true), "") << text;
  for (const char* text :
       {"t/%U/", "t/%u/%C", "{username}", "{{ user }}", "${username}", "$user", "<id>", "%clientid%"})
    EXPECT_NE(unknown_placeholder(text, {"%c", "%u"}), "") << text;
  for (const char* text : {"t/%u/%c/", "%u-%c", "%C3%A4", "{3F2504E0-4F89}", "new/{1}", "$aws/things", "50%"})
    EXPECT_EQ(unknown_placeholder(text, {"%c", "%u"}), "") << text;
}

}  // namespace
}  // namespace ph::security

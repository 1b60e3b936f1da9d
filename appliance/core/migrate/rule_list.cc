#include "core/migrate/rule_list.h"

#include <algorithm>

#include "core/migrate/toml_output.h"

namespace ph::migrate {
namespace {

/// Returns the filter with '+' for each level that has a special meaning in a rule.
std::string with_open_levels(std::string_view filter) {
  std::string out;
  for (bool first = true;; first = false) {
    const std::string_view level = filter.substr(0, filter.find('/'));
    const auto alone = security::parse_topic_rule(first ? std::string(level) : "x/" + std::string(level));
    out += alone && (alone->exact || alone->placeholders) ? "+" : level;
    if (level.size() == filter.size()) return out;
    out += '/';
    filter.remove_prefix(level.size() + 1);
  }
}

}  // namespace

void RuleList::add(security::Permission permission, security::Action action, const std::string& filter, Filter kind) {
  if (security::subject_of(filter).size() != filter.size() &&
      !(whole_filters_ && action == security::Action::subscribe))
    return note("the topic " + toml_text(filter) + " is left out: rules apply to the topic behind this prefix");
  auto topic = security::parse_topic_rule(kind == Filter::exact ? "eq " + filter : filter);
  const bool names = kind == Filter::pattern && (filter.contains("%c") || filter.contains("%u"));
  const bool misread =
      kind != Filter::exact && (!topic || topic->exact || (names ? filter.contains("${") : topic->placeholders));
  const bool literal = misread && !names && !for_api_ && topic;
  if (literal) {
    topic = security::TopicRule{filter};
  } else if (misread && permission == security::Permission::deny) {
    topic = security::TopicRule{with_open_levels(filter)};
    note("the denied topic " + toml_text(filter) + " cannot stand in this rule, and becomes " +
         toml_text(topic->filter));
  } else if (misread || !topic) {
    return note("the topic " + toml_text(filter) + " cannot stand in this rule, and is left out");
  }
  if (names)
    note("%c and %u fit no client whose name contains '/'; a deny rule with them denies such a client everything");
  security::Rule* last = out_.rules.empty() ? nullptr : &out_.rules.back();
  if (!last || last->permission != permission || last->action != action || last->username != username_ ||
      last->literal != literal || last->topics.empty() || last->topics.size() == security::kRuleTopicsMax) {
    add_all_topics(permission, action);
    last = &out_.rules.back();
    last->literal = literal;
  }
  last->topics.push_back(std::move(*topic));
}

void RuleList::add_all_topics(security::Permission permission, security::Action action) {
  security::Rule& rule = out_.rules.emplace_back();
  rule.permission = permission;
  rule.action = action;
  rule.username = username_;
}

void RuleList::note(std::string text) {
  constexpr size_t kNotesMax = 200;
  if (out_.notes.size() < kNotesMax && std::ranges::count(out_.notes, text) == 0) out_.notes.push_back(std::move(text));
}

}  // namespace ph::migrate

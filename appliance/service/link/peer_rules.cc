#include "service/link/peer_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "base/fill_template.h"
#include "base/name.h"
#include "base/result.h"
#include "codec/mqtt/text.h"

namespace ph::relay {
namespace {

/// Returns the filter that matches the topics of all nodes.
std::string for_any_node(std::string_view filter) {
  std::string out;
  for (const auto level : std::views::split(filter, '/'))
    out.append(std::string_view(level).contains("{node}") ? "+" : std::string_view(level)).push_back('/');
  if (!out.empty()) out.pop_back();
  return out;
}

/// A name with a wildcard or a slash would widen the filter, so it only matches filters without {node}.
bool matches_for_node(const std::string& filter, std::string_view name, std::string_view topic) {
  constexpr std::string_view kNode = "{node}";
  if (!filter.contains(kNode)) return mqtt::matches(filter, topic);
  if (!is_name(name)) return false;
  fmt::memory_buffer filled;  // on the stack, because this runs for each message
  append_template(filled, filter, {{kNode, name}}, [&](const TemplateWord& found) { filled.append(found.value); });
  return mqtt::matches({filled.data(), filled.size()}, topic);
}

/// Returns true if `accepts` is true for a filter of the index that may match the topic.
bool any_candidate(const auto& index, std::string_view topic, const auto& accepts) {
  bool found = false;
  index.match(topic, false, [&](const auto& filters) { found = found || std::ranges::any_of(filters, accepts); });
  return found;
}

}  // namespace

PeerRules::PeerRules(std::vector<PeerRule> rules) : rules_(std::move(rules)), grants_(rules_.size()) {
  for (size_t i = 0; i < rules_.size(); ++i) {
    const PeerRule& rule = rules_[i];
    const auto add = [i](const std::vector<std::string>& filters, Index& to) {
      for (const std::string& filter : filters) to.insert(for_any_node(filter)).value.push_back({filter, i});
    };
    add(rule.topics, grants_[i].topics);
    add(rule.send_commands, grants_[i].send_commands);
    add(rule.commands, commands_);
    for (const std::string& mask : rule.categories) grants_[i].categories.add(mask);
    names_.add(rule.name);
    any_has_topics_ = any_has_topics_ || !rule.topics.empty();
  }
}

const PeerRule* PeerRules::find(std::string_view name) const {
  const auto number = names_.find(name);
  return number ? &rules_[*number] : nullptr;
}

const PeerRules::Grants& PeerRules::grants_of(const PeerRule& rule) const {
  const auto number = static_cast<size_t>(&rule - rules_.data());
  PH_ASSERT(number < rules_.size(), "the rule is one of these");
  return grants_[number];
}

bool PeerRules::in_categories(const PeerRule& rule, std::string_view category) const {
  return grants_of(rule).categories.find(category).has_value();
}

bool PeerRules::in_topics(const PeerRule& rule, std::string_view name, std::string_view topic) const {
  return any_candidate(grants_of(rule).topics, topic,
                       [&](const Filter& filter) { return matches_for_node(filter.text, name, topic); });
}

bool PeerRules::in_send_commands(const PeerRule& rule, std::string_view name, std::string_view topic) const {
  return any_candidate(grants_of(rule).send_commands, topic,
                       [&](const Filter& filter) { return matches_for_node(filter.text, name, topic); });
}

bool PeerRules::in_commands_of_others(std::string_view name, std::string_view topic) const {
  return any_candidate(commands_, topic, [&](const Filter& filter) {
    if (rules_[filter.rule].name == name || !mqtt::matches(for_any_node(filter.text), topic)) return false;
    return !filter.text.contains("{node}") || !matches_for_node(filter.text, name, topic);
  });
}

}  // namespace ph::relay

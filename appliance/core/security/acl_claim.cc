#include "core/security/acl_claim.h"

#include <algorithm>
#include <boost/json.hpp>
#include <string>

#include "codec/json/read.h"
#include "core/security/jwt.h"
#include "core/security/lint.h"

namespace ph::security {
namespace {

namespace json = boost::json;

bool add_topics(const json::value& from, Rule& rule) {
  const auto add = [&rule](const json::value& v) {
    auto topic = v.is_string() ? parse_topic_rule(std::string_view(v.get_string())) : std::nullopt;
    if (!topic || rule.topics.size() >= kRuleTopicsMax) return false;
    rule.topics.push_back(std::move(*topic));
    return true;
  };
  if (!from.is_array()) return add(from);
  for (const json::value& v : from.get_array())
    if (!add(v)) return false;
  return true;
}

/// Reads 1, [0, 1] or "0,1". Returns one bit for each level, or 0 if the value is invalid.
uint8_t qos_levels(const json::value& from) {
  std::vector<int64_t> levels;
  if (from.is_int64()) {
    levels.push_back(from.get_int64());
  } else if (from.is_array()) {
    for (const json::value& v : from.get_array()) levels.push_back(v.is_int64() ? v.get_int64() : -1);
  } else if (from.is_string()) {
    for (const char c : from.get_string())
      if (c != ',' && c != ' ') levels.push_back(c - '0');
  }
  uint8_t out = 0;
  for (const int64_t level : levels) {
    if (level < 0 || level > 2) return 0;
    out |= static_cast<uint8_t>(1 << level);
  }
  return out;
}

/// Returns nullopt if the rule has a condition that this broker cannot evaluate.
std::optional<FlagLimits> read_limits(const json::object& rule) {
  if (!unknown_member(rule, {"permission", "action", "topic", "topics", "qos", "retain"}).empty()) return std::nullopt;
  FlagLimits out;
  if (const json::value* qos = rule.if_contains("qos"); qos && !qos->is_null()) out.qos = qos_levels(*qos);
  if (out.qos == 0) return std::nullopt;
  if (const json::value* retain = rule.if_contains("retain"); retain && !retain->is_null() && *retain != "all") {
    const std::string word = find_text(rule, "retain").value_or(json::serialize(*retain));
    if (word != "true" && word != "1" && word != "false" && word != "0") return std::nullopt;
    out.retain = word == "true" || word == "1";
  }
  return out;
}

/// Appends rules that deny the flags which an allow rule leaves out. Without them, the default no_match = "allow" would
/// cancel each limit. They come last, so another rule of the claim can still allow these flags.
void deny_beyond_limits(std::vector<Rule>& rules) {
  for (size_t i = 0, written = rules.size(); i < written; ++i) {
    if (rules[i].permission != Permission::allow || !rules[i].limits.any()) continue;
    const FlagLimits allowed = rules[i].limits;
    Rule deny = rules[i];
    deny.permission = Permission::deny;
    if (allowed.limits_qos()) {
      deny.limits = {.qos = static_cast<uint8_t>(allowed.qos ^ FlagLimits::kEveryQos)};
      rules.push_back(deny);
    }
    if (allowed.retain && deny.action != Action::subscribe) {
      deny.action = Action::publish;
      deny.limits = {.retain = !*allowed.retain};
      rules.push_back(std::move(deny));
    }
  }
}

bool read_rule(const json::value& from, std::vector<Rule>& out) {
  if (!from.is_object()) return false;
  const json::object& o = from.get_object();
  Rule rule;
  const auto permission = find_text(o, "permission");
  const std::string action = find_text(o, "action").value_or("all");
  if (permission != "allow" && permission != "deny") return false;
  rule.permission = permission == "allow" ? Permission::allow : Permission::deny;
  const auto limits = read_limits(o);
  if (rule.permission == Permission::allow && !limits) return false;
  rule.limits = limits.value_or(FlagLimits{});  // a deny rule without its condition widens nothing
  if (action != "publish" && action != "subscribe" && action != "all") return false;
  rule.action = action == "publish" ? Action::publish : action == "subscribe" ? Action::subscribe : Action::all;
  for (std::string_view key : {"topic", "topics"})
    if (const json::value* v = o.if_contains(key); v && !add_topics(*v, rule)) return false;
  if (rule.topics.empty()) return false;  // a rule for every topic is rather a mistake in a token
  const auto misspelled = [&rule](const TopicRule& topic) { return lint_spelling(rule, topic).has_value(); };
  if (rule.permission == Permission::deny && std::ranges::any_of(rule.topics, misspelled)) return false;
  out.push_back(std::move(rule));
  return true;
}

}  // namespace

bool read_acl_claim(const json::value& acl, std::vector<Rule>& out) {
  if (acl.is_array()) {
    if (acl.get_array().size() > kJwtRulesMax) return false;
    for (const json::value& v : acl.get_array())
      if (!read_rule(v, out)) return false;
    deny_beyond_limits(out);
    return true;
  }
  if (!acl.is_object() || !unknown_member(acl.get_object(), {"pub", "sub", "all"}).empty()) return false;
  static constexpr std::pair<std::string_view, Action> kLists[] = {
      {"pub", Action::publish}, {"sub", Action::subscribe}, {"all", Action::all}};
  for (const auto& [key, action] : kLists) {
    const json::value* list = acl.get_object().if_contains(key);
    if (!list) continue;
    Rule rule;
    rule.action = action;
    if (!add_topics(*list, rule)) return false;
    if (!rule.topics.empty()) out.push_back(std::move(rule));
  }
  // As in EMQX, the lists are complete. With the default no_match, they would restrict nothing otherwise.
  for (const Action action : {Action::publish, Action::subscribe})
    out.push_back({Permission::deny, action, {}, {}, {}, {}});
  return true;
}

}  // namespace ph::security

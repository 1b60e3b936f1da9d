#include "core/security/policy.h"

#include <algorithm>
#include <span>
#include <tuple>

#include "base/result.h"

namespace ph::security {

const std::vector<Rule>& default_rules(bool local) {
  static const auto deny = [](Action action, std::vector<TopicRule> topics) {
    return Rule{Permission::deny, action, {}, {}, {}, std::move(topics)};
  };
  static const std::vector<Rule> remote_rules = {
      deny(Action::all, {{"$SYS/#", false, false}}),
      deny(Action::subscribe, {{"#", true, false}, {"+/#", true, false}}),
  };
  static const std::vector<Rule> local_rules = {deny(Action::publish, {{"$SYS/#", false, false}})};
  return local ? local_rules : remote_rules;
}

Policy::Policy(PolicyData data) : data_(std::move(data)), bans_(data_.bans) {
  for (const auto& [name, user] : data_.users) ++costs_[{user.hash.scheme, user.hash.iterations}];
  for (uint32_t i = 0; i < data_.rules.size(); ++i) {
    const Rule& rule = data_.rules[i];
    asks_addresses_ = asks_addresses_ || rule.address;
    if (rule.username)
      by_username_[*rule.username].push_back(i);
    else if (rule.client_id)
      by_client_id_[*rule.client_id].push_back(i);
    else
      general_.push_back(i);
  }
}

bool Policy::same_rules(const Policy& other) const {
  return data_.rules == other.data_.rules && data_.default_rules == other.data_.default_rules &&
         data_.no_match == other.data_.no_match;
}

const User* Policy::user(ByteView name) const {
  const auto it = data_.users.find(name);
  return it == data_.users.end() ? nullptr : &it->second;
}

PasswordHash Policy::decoy(uint64_t draw) const {
  size_t left = draw % data_.users.size();
  auto cost = costs_.begin();
  for (; left >= cost->second; ++cost) left -= cost->second;
  PasswordHash out;
  std::tie(out.scheme, out.iterations) = cost->first;
  out.salt.assign(kSaltBytes, '\0');
  return out;
}

std::vector<const Rule*> Policy::rules_of(const Identity& who) const {
  if (data_.rules.empty()) return {};
  std::vector<uint32_t> places = general_;
  auto add = [&](const Index& from, const std::string& key) {
    if (const auto it = from.find(key); it != from.end())
      places.insert(places.end(), it->second.begin(), it->second.end());
  };
  add(by_username_, who.username.value_or(std::string()));
  add(by_client_id_, who.client_id);
  std::sort(places.begin(), places.end());
  std::vector<const Rule*> out;
  for (uint32_t place : places)
    if (data_.rules[place].concerns(who)) out.push_back(&data_.rules[place]);
  return out;
}

Access::Access(PolicyPtr policy, Identity who, bool superuser, std::vector<Rule> claims)
    : policy_(std::move(policy)), who_(std::move(who)), superuser_(superuser), claims_(std::move(claims)) {
  compile();
}

void Access::follow(const PolicyPtr& policy, bool superuser) {
  if (policy == policy_ && superuser == superuser_) return;
  policy_ = policy;
  superuser_ = superuser;
  lines_.clear();
  expanded_.clear();
  answers_.clear();
  compile();
}

void Access::compile() {
  if (!superuser_) {
    for (const Rule* rule : policy_->rules_of(who_)) add_lines(*rule);
    for (const Rule& rule : claims_) add_lines(rule);
  }
  lines_.shrink_to_fit();
  publish_ordinary_ = ordinary_publish_answer();
}

void Access::add_lines(const Rule& rule) {
  Line line{{}, rule.permission, rule.action, false, rule.topics.empty()};
  if (line.every) return lines_.push_back(line);
  for (const TopicRule& topic : rule.topics) {
    line.exact = topic.exact;
    line.filter = topic.filter;
    line.every = false;
    if (topic.placeholders) {
      Expanded e = expand(topic, who_);
      if (e.widening && rule.permission == Permission::deny)
        line.every = true;
      else if (e.filter)
        line.filter = expanded_.emplace_front(std::move(*e.filter));
      else
        continue;
    }
    lines_.push_back(line);
  }
}

/// Returns the lines of the default rules. All clients share them, because they have no placeholders.
std::span<const Access::Line> Access::default_lines() const {
  const auto lines_of = [](bool local) {
    std::vector<Line> out;
    for (const Rule& rule : default_rules(local)) {
      PH_ASSERT(!rule.topics.empty(), "a default rule names its topics");
      for (const TopicRule& topic : rule.topics)
        out.push_back({topic.filter, rule.permission, rule.action, topic.exact});
    }
    return out;
  };
  static const std::vector<Line> kLocal = lines_of(true), kRemote = lines_of(false);
  if (!policy_->data().default_rules) return {};
  return who_.local ? kLocal : kRemote;
}

/// Returns the answer of may_publish() if it is the same for all topics that do not begin with '$'.
std::optional<bool> Access::ordinary_publish_answer() const {
  for (const auto lines : {std::span(lines_), default_lines()})
    for (const Line& line : lines) {
      if (line.action != Action::publish && line.action != Action::all) continue;
      if (!line.every && line.filter.starts_with('$')) continue;
      if (!line.every) return std::nullopt;
      return line.permission == Permission::allow;
    }
  return policy_->no_match() == Permission::allow;
}

/// Returns the result of the first matching line.
std::optional<bool> Access::first_fit(ByteView topic, Action action, std::span<const Line> lines) {
  for (const Line& line : lines) {
    if (line.action != action && line.action != Action::all) continue;
    bool fits = line.every;
    if (!fits && line.exact)
      fits = line.filter == topic;
    else if (!fits)
      fits = action == Action::publish || line.permission == Permission::allow ? covers(line.filter, topic)
                                                                               : intersects(line.filter, topic);
    if (fits) return line.permission == Permission::allow;
  }
  return std::nullopt;
}

bool Access::decide(ByteView topic, Action action) const {
  if (const auto own = first_fit(topic, action, lines_)) return *own;
  return first_fit(topic, action, default_lines()).value_or(policy_->no_match() == Permission::allow);
}

Ruling Access::ruling(ByteView topic, Action action) const {
  if (superuser_) return Ruling::allow;
  const auto fit = first_fit(subject_of(topic), action, lines_);
  return !fit ? Ruling::open : *fit ? Ruling::allow : Ruling::deny;
}

bool Access::may_publish(ByteView topic) {
  if (superuser_) return true;
  if (publish_ordinary_ && !topic.starts_with('$')) return *publish_ordinary_;
  topic = subject_of(topic);
  if (const auto it = answers_.find(topic); it != answers_.end()) return it->second;
  const bool answer = decide(topic, Action::publish);
  if (answers_.size() >= kAnswersMax) answers_.clear();
  answers_.emplace(topic, answer);
  return answer;
}

bool Access::may_subscribe(ByteView filter) const {
  return superuser_ || decide(subject_of(filter), Action::subscribe);
}

}  // namespace ph::security

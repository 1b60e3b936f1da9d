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

// NOLINTNEXTLINE(misc-no-recursion): realms have no realms
Policy::Policy(const PolicyData& data) : options_(data), bans_(data.bans) {
  for (const auto& [name, user] : data.users) set_user(name, &user);
  for (size_t place = 0; place < data.rules.size(); ++place) set_rule(place, &data.rules[place]);
  std::map<std::string, PolicyPtr> realms;
  for (const PolicyData& realm : data.realms) realms[realm.realm] = std::make_shared<Policy>(realm);
  realms_ = std::make_shared<const decltype(realms)>(std::move(realms));
}

const PolicyPtr& realm_of(const PolicyPtr& policy, const std::string& realm) {
  static const PolicyPtr kClosed = [] {
    PolicyData data;
    data.no_match = Permission::deny;
    data.reads = Reads::delivery;
    return std::make_shared<const Policy>(data);
  }();
  if (!policy || realm.empty()) return policy;
  const auto found = policy->realms().find(realm);
  return found == policy->realms().end() ? kClosed : found->second;
}

void Policy::set_user(const std::string& name, const User* user) {
  if (const User* const before = users_.find(name)) {
    const auto cost = costs_.find({before->hash.scheme, before->hash.iterations});
    if (--cost->second == 0) costs_.erase(cost);
  }
  if (!user) return users_.erase(name);
  ++costs_[{user->hash.scheme, user->hash.iterations}];
  users_.set(name, *user);
}

Policy::RuleKey Policy::key_of(const Rule& rule, uint64_t place) {
  if (rule.username) return {Subject::username, *rule.username, place};
  return {rule.client_id ? Subject::client_id : Subject::all, rule.client_id.value_or(""), place};
}

void Policy::set_rule(uint64_t place, const Rule* rule) {
  if (const Rule* const before = rules_.find(place)) {
    address_rules_ -= before->address.has_value();
    by_subject_.erase(key_of(*before, place));
  }
  if (!rule) return rules_.erase(place);
  address_rules_ += rule->address.has_value();
  rules_.set(place, *rule);
  by_subject_.set(key_of(*rule, place), rules_.find(place));
}

bool Policy::same_rights(const Policy& other) const {
  return options_ == other.options_ && users_.same_as(other.users_) && rules_.same_as(other.rules_) &&
         realms_ == other.realms_;
}

PasswordHash Policy::decoy(uint64_t draw) const {
  size_t left = draw % users_.size();
  auto cost = costs_.begin();
  for (; left >= cost->second; ++cost) left -= cost->second;
  PasswordHash out;
  std::tie(out.scheme, out.iterations) = cost->first;
  out.salt.assign(out.scheme == PasswordHash::Scheme::bcrypt ? kBcryptSaltSize : kSaltBytes, '.');
  out.digest = "none";
  return out;
}

std::vector<const Rule*> Policy::rules_of(const Identity& who) const {
  if (rules_.empty()) return {};
  std::vector<std::pair<uint64_t, const Rule*>> found;
  const auto add = [&](Subject subject, const std::string& name) {
    by_subject_.visit_from({subject, name, 0}, [&](const RuleKey& key, const Rule* rule) {
      if (std::get<0>(key) != subject || std::get<1>(key) != name) return false;
      if (rule->concerns(who)) found.emplace_back(std::get<2>(key), rule);
      return true;
    });
  };
  add(Subject::all, {});
  add(Subject::username, who.username.value_or(std::string()));
  add(Subject::client_id, who.client_id);
  std::ranges::sort(found);
  std::vector<const Rule*> out;
  for (const auto& [place, rule] : found) out.push_back(rule);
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
  limited_ = std::ranges::any_of(lines_, [](const Line& line) { return line.limits.any(); });
  publish_ordinary_ = ordinary_publish_answer();
}

void Access::add_lines(const Rule& rule) {
  Line line{{}, rule.permission, rule.action, false, rule.topics.empty(), rule.limits};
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
  if (!policy_->options().default_rules) return {};
  return who_.local ? kLocal : kRemote;
}

/// Returns the answer of may_publish() if it is the same for all topics that do not begin with '$'.
std::optional<bool> Access::ordinary_publish_answer() const {
  for (const auto lines : {std::span(lines_), default_lines()})
    for (const Line& line : lines) {
      if (line.action != Action::publish && line.action != Action::all) continue;
      if (!line.every && line.filter.starts_with('$')) continue;
      if (!line.every || line.limits.any()) return std::nullopt;
      return line.permission == Permission::allow;
    }
  return policy_->no_match() == Permission::allow;
}

bool Access::Line::applies_to(Action asked, Flags flags) const {
  // A delivery has at most the QoS of its subscription, which exceeds_qos_limit() has checked.
  if (asked == Action::receive) return permission == Permission::allow || !limits.limits_qos();
  return limits.has_qos(flags.qos) &&
         (asked != Action::publish || limits.retain.value_or(flags.retain) == flags.retain);
}

bool Access::has_action(const Line& line, Action action) const {
  const bool by_subscribe = action == Action::receive && policy_->options().reads != Reads::both;
  return line.action == action || line.action == Action::all || (by_subscribe && line.action == Action::subscribe);
}

/// Returns true if may_receive(), which has no QoS, could permit a topic of the filter that is denied at this QoS.
bool Access::exceeds_qos_limit(ByteView filter, uint8_t qos) const {
  if (!limited_) return false;
  const std::string wanted = (policy_->options().rules_see_mountpoint ? who_.mountpoint : "") + std::string(filter);
  bool other_qos_allowed = false;
  for (const Line& line : lines_) {
    if (!has_action(line, Action::receive) || !(line.every || intersects(line.filter, wanted))) continue;
    const bool allows = line.permission == Permission::allow;
    if (!line.limits.has_qos(qos))
      other_qos_allowed = other_qos_allowed || allows;
    else if (!allows && (other_qos_allowed || line.limits.limits_qos()))
      return true;
    else if (allows && (line.every || (covers(line.filter, wanted) && (!line.exact || line.filter == wanted))))
      return false;
  }
  return false;
}

/// Returns the result of the first matching line.
std::optional<bool> Access::first_fit(ByteView topic, Action action, Flags flags, std::span<const Line> lines) const {
  for (const Line& line : lines) {
    if (!has_action(line, action) || !line.applies_to(action, flags)) continue;
    bool fits = line.every;
    if (!fits && line.exact)
      fits = line.filter == topic;
    else if (!fits)
      fits = action != Action::subscribe || line.permission == Permission::allow ? covers(line.filter, topic)
                                                                                 : intersects(line.filter, topic);
    if (fits) return line.permission == Permission::allow;
  }
  return std::nullopt;
}

std::optional<bool> Access::own_fit(ByteView topic, Action action, Flags flags) const {
  if (who_.mountpoint.empty() || !policy_->options().rules_see_mountpoint)
    return first_fit(topic, action, flags, lines_);
  return first_fit(who_.mountpoint + std::string(topic), action, flags, lines_);
}

bool Access::decide(ByteView topic, Action action, Flags flags) const {
  if (const auto own = own_fit(topic, action, flags)) return *own;
  return first_fit(topic, action, flags, default_lines()).value_or(policy_->no_match() == Permission::allow);
}

Ruling Access::ruling(ByteView topic, Action action, Flags flags) const {
  if (superuser_) return Ruling::allow;
  const auto fit = own_fit(subject_of(topic), action, flags);
  return !fit ? Ruling::open : *fit ? Ruling::allow : Ruling::deny;
}

bool Access::may_publish(ByteView topic, Flags flags) {
  if (superuser_) return true;
  if (publish_ordinary_ && !topic.starts_with('$')) return *publish_ordinary_;
  topic = subject_of(topic);
  if (limited_) return decide(topic, Action::publish, flags);  // the cache has one answer for each topic
  if (const auto it = answers_.find(topic); it != answers_.end()) return it->second;
  const bool answer = decide(topic, Action::publish, flags);
  if (answers_.size() >= kAnswersMax) answers_.clear();
  answers_.emplace(topic, answer);
  return answer;
}

bool Access::may_subscribe(ByteView filter, uint8_t qos) const {
  if (superuser_) return true;
  const ByteView subject = subject_of(filter);
  const bool plain = subject.size() == filter.size();
  const Reads reads = policy_->options().reads;
  if (reads == Reads::subscription) return decide(subject, Action::subscribe, {qos});
  if (exceeds_qos_limit(subject, qos)) return false;
  if (reads == Reads::both)
    return decide(filter, Action::subscribe, {qos}) &&
           (plain || ruling(filter, Action::subscribe, {qos}) != Ruling::deny);
  const auto denies_prefix = [&](const Line& line) {
    return line.action == Action::subscribe && line.permission == Permission::deny && !line.every &&
           line.limits.has_qos(qos) && covers(line.filter, filter);
  };
  if (!plain && std::ranges::any_of(lines_, denies_prefix)) return false;
  // A member of a group, or the owner of a filter, would take messages that nobody gets then.
  if (!plain)
    return decide(subject, Action::receive, {}) && std::ranges::none_of(lines_, [&](const Line& line) {
             const bool reading = line.action != Action::publish && line.permission == Permission::deny && !line.every;
             return reading && line.limits.has_qos(qos) &&
                    intersects(line.filter,
                               (policy_->options().rules_see_mountpoint ? who_.mountpoint : "") + std::string(subject));
           });
  for (const Line& line : lines_)
    if (line.exact && line.action != Action::publish && line.filter == filter && line.limits.has_qos(qos))
      return line.permission == Permission::allow;
  return true;
}

bool Access::may_receive(ByteView topic) const {
  return superuser_ || policy_->options().reads == Reads::subscription || decide(topic, Action::receive, {});
}

}  // namespace ph::security

#include "core/security/policy.h"

#include <algorithm>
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
  if (rule.client_id) return {Subject::client_id, *rule.client_id, place};
  return {rule.address || !rule.name_has.empty() ? Subject::unnamed : Subject::common, "", place};
}

void Policy::set_rule(uint64_t place, const Rule* rule) {
  const Rule* const before = rules_.find(place);
  for (const Rule* const each : {before, rule})
    if (each && std::get<Subject>(key_of(*each, place)) == Subject::common) common_ = std::make_shared<CommonRules>();
  if (before) {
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

void Policy::add_rules_of(Subject subject, const std::string& name, const Identity& who,
                          std::vector<PlacedRule>& out) const {
  by_subject_.visit_from({subject, name, 0}, [&](const RuleKey& key, const Rule* rule) {
    if (std::get<0>(key) != subject || std::get<1>(key) != name) return false;
    if (rule->concerns(who)) out.emplace_back(std::get<2>(key), rule);
    return true;
  });
}

std::vector<PlacedRule> Policy::own_rules_of(const Identity& who) const {
  std::vector<PlacedRule> found;
  if (rules_.empty()) return found;
  add_rules_of(Subject::unnamed, {}, who, found);
  add_rules_of(Subject::username, who.username.value_or(std::string()), who, found);
  add_rules_of(Subject::client_id, who.client_id, who, found);
  return found;
}

const RuleIndex& Policy::common_rules() const {
  const RuleIndex* index = common_->index;
  if (index) return *index;
  std::vector<PlacedRule> found;
  add_rules_of(Subject::common, {}, {}, found);
  // Several workers can build it at once. None waits for another, and all use the first result.
  auto built = std::make_unique<const RuleIndex>(found);
  return common_->index.compare_exchange_strong(index, built.get()) ? *built.release() : *index;
}

std::vector<const Rule*> Policy::rules_of(const Identity& who) const {
  std::vector<PlacedRule> found = own_rules_of(who);
  add_rules_of(Subject::common, {}, who, found);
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
  answers_.clear();
  compile();
}

void Access::compile() {
  constexpr uint64_t kFirstClaim = UINT64_MAX / 2;  // behind the rules of the policy
  // No rule is asked for a superuser, and follow() compiles again when the client ceases to be one.
  if (superuser_) return own_.reset();
  std::vector<PlacedRule> own = policy_->own_rules_of(who_);
  for (const Rule& rule : claims_) own.emplace_back(kFirstClaim + own.size(), &rule);
  own_ = own.empty() ? nullptr : std::make_unique<const RuleIndex>(own);
  limited_ = std::ranges::any_of(own, [](const PlacedRule& each) { return each.second->limits.any(); });
  publish_ordinary_ = ordinary_publish_answer();
}

/// Visits at least the lines that have a topic in common with `filter`, in no order. A line is valid during its visit.
template <class Visit>
void Access::visit_lines(const RuleIndex& rules, ByteView filter, const Visit& visit) const {
  const auto visit_entry = [&](const RuleIndex::Entry& entry) {
    const Rule& rule = *entry.rule;
    Line line{entry.place,  {},         rule.permission, rule.action, entry.topic && entry.topic->exact,
              !entry.topic, rule.limits};
    Expanded named;
    if (entry.topic) line.filter = entry.topic->filter;
    if (entry.topic && entry.topic->placeholders) {
      named = expand(*entry.topic, who_);
      line.every = named.widening && rule.permission == Permission::deny;
      if (!line.every && !named.filter) return;
      if (named.filter) line.filter = *named.filter;
    }
    visit(line);
  };
  rules.visit_near(filter, std::cref(visit_entry));
  if (widening_) rules.visit_denied_names(std::cref(visit_entry));
}

/// The same for all rules of this client, without the default ones.
template <class Visit>
void Access::visit_own_lines(ByteView filter, const Visit& visit) const {
  visit_lines(policy_->common_rules(), filter, visit);
  if (own_) visit_lines(*own_, filter, visit);
}

/// Returns whether the first line that fits allows; nullopt if none fits.
template <class Predicate>
std::optional<bool> Access::first_own_line(ByteView filter, const Predicate& fits) const {
  std::optional<bool> allows;
  uint64_t first = UINT64_MAX;
  visit_own_lines(filter, [&](const Line& line) {
    if (line.place >= first || !fits(line)) return;
    first = line.place;
    allows = line.permission == Permission::allow;
  });
  return allows;
}

const RuleIndex& Access::default_index() const {
  const auto index_of = [](bool local) {
    std::vector<PlacedRule> rules;
    for (const Rule& rule : default_rules(local)) {
      PH_ASSERT(rule.permission == Permission::deny, "the order of the default rules does not matter");
      rules.emplace_back(0, &rule);
    }
    return RuleIndex(rules);
  };
  static const RuleIndex kLocal = index_of(true), kRemote = index_of(false), kNone;
  return !policy_->options().default_rules ? kNone : who_.local ? kLocal : kRemote;
}

/// Returns the answer of may_publish() if it is the same for all topics that do not begin with '$'.
std::optional<bool> Access::ordinary_publish_answer() const {
  const RuleIndex::Entry* first = policy_->common_rules().first_for_publish();
  if (const RuleIndex::Entry* const own = own_ ? own_->first_for_publish() : nullptr)
    if (!first || own->place < first->place) first = own;
  if (!first) first = default_index().first_for_publish();
  if (!first) return policy_->no_match() == Permission::allow;
  if (first->topic || first->rule->limits.any()) return std::nullopt;
  return first->rule->permission == Permission::allow;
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
  struct Reading {
    uint64_t place;
    FlagLimits limits;
    bool allows, covers;
  };
  std::vector<Reading> lines;
  visit_own_lines(wanted, [&](const Line& line) {
    if (has_action(line, Action::receive) && (line.every || intersects(line.filter, wanted)))
      lines.push_back({line.place, line.limits, line.permission == Permission::allow,
                       line.every || (covers(line.filter, wanted) && (!line.exact || line.filter == wanted))});
  });
  std::ranges::sort(lines, {}, &Reading::place);
  bool other_qos_allowed = false;
  for (const Reading& line : lines) {
    if (!line.limits.has_qos(qos))
      other_qos_allowed = other_qos_allowed || line.allows;
    else if (!line.allows && (other_qos_allowed || line.limits.limits_qos()))
      return true;
    else if (line.allows && line.covers)
      return false;
  }
  return false;
}

bool Access::fits(const Line& line, ByteView topic, Action action, Flags flags) const {
  if (!has_action(line, action) || !line.applies_to(action, flags)) return false;
  if (line.every) return true;
  if (line.exact) return line.filter == topic;
  return action != Action::subscribe || line.permission == Permission::allow ? covers(line.filter, topic)
                                                                             : intersects(line.filter, topic);
}

std::optional<bool> Access::own_fit(ByteView topic, Action action, Flags flags) const {
  std::string mounted;
  if (!who_.mountpoint.empty() && policy_->options().rules_see_mountpoint) {
    mounted = who_.mountpoint + std::string(topic);
    topic = mounted;
  }
  return first_own_line(topic, [&](const Line& line) { return fits(line, topic, action, flags); });
}

bool Access::decide(ByteView topic, Action action, Flags flags) const {
  if (const auto own = own_fit(topic, action, flags)) return *own;
  bool denied = false;
  visit_lines(default_index(), topic, [&](const Line& line) { denied = denied || fits(line, topic, action, flags); });
  return !denied && policy_->no_match() == Permission::allow;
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
  if (plain) {
    const auto names_filter = [&](const Line& line) {
      return line.exact && line.action != Action::publish && line.filter == filter && line.limits.has_qos(qos);
    };
    return first_own_line(filter, names_filter).value_or(true);
  }
  // A member of a group, or the owner of a filter, would take messages that nobody gets then.
  const std::string wanted = (policy_->options().rules_see_mountpoint ? who_.mountpoint : "") + std::string(subject);
  const auto denies_part = [&](const Line& line) {
    return line.action != Action::publish && line.permission == Permission::deny && !line.every &&
           line.limits.has_qos(qos) && intersects(line.filter, wanted);
  };
  return !first_own_line(filter, denies_prefix).has_value() && decide(subject, Action::receive, {}) &&
         !first_own_line(wanted, denies_part).has_value();
}

bool Access::may_receive(ByteView topic) const {
  return superuser_ || policy_->options().reads == Reads::subscription || decide(topic, Action::receive, {});
}

}  // namespace ph::security
